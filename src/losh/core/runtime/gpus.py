"""Why the installed PyTorch cannot use an NVIDIA GPU of this machine."""

import os
import re
import subprocess

LEAST_DRIVER = {12: 525, 13: 580}
"""By CUDA's major version (NVIDIA, "Minor Version Compatibility")."""
OTHER_BUILD = "another build of torch (docs/install.md)"
_OLDEST_OF_CUDA_12, _OLDEST_OF_CUDA_13 = 5.0, 7.5
"""The lowest compute capabilities that they support: Maxwell and Turing."""


def nvidia_driver() -> str | None:
    """Return the driver's version; None where there is no GPU, or all are hidden on purpose."""
    return next(iter(_query("driver_version")), None)


def _query(field: str) -> list[str]:
    """Return a version number of each GPU from nvidia-smi; none if it cannot tell."""
    if os.environ.get("CUDA_VISIBLE_DEVICES") in ("", "-1"):
        return []
    command = ["nvidia-smi", f"--query-gpu={field}", "--format=csv,noheader"]
    try:
        answer = subprocess.run(command, capture_output=True, text=True, timeout=30).stdout
    except OSError, subprocess.TimeoutExpired:
        return []
    return re.findall(r"^\d+(?:\.\d+)+", answer, re.MULTILINE)


def _cure_for(capability: float) -> str:
    """Say which build of torch has kernels for a compute capability."""
    if capability < _OLDEST_OF_CUDA_12:
        return "No build of torch supports it"
    if 7 <= capability < _OLDEST_OF_CUDA_13:
        return "Install torch 2.10 from PyPI, or the build cu126 (docs/install.md)"
    if capability < _OLDEST_OF_CUDA_13:
        return "Install torch's build cu126 (docs/install.md)"
    return f"Install {OTHER_BUILD}"


def driver_problem() -> str | None:
    """Return why torch finds no GPU although the driver has one, with the fix; else None."""
    import torch

    if torch.cuda.is_available() or not (driver := nvidia_driver()):
        return None
    cuda, version = torch.version.cuda, int(driver.partition(".")[0])
    found = (float(one) for one in _query("compute_cap") if one.count(".") == 1)
    capability = min(found, default=_OLDEST_OF_CUDA_13)
    cure = _cure_for(capability)
    if version < min(LEAST_DRIVER.values()) and capability >= _OLDEST_OF_CUDA_12:
        cure += f", which needs driver {min(LEAST_DRIVER.values())} or later"
    if not cuda:
        return f"there is an NVIDIA GPU, but torch is built without CUDA. {cure}"
    major = int(cuda.partition(".")[0])
    if major >= 13 and capability < _OLDEST_OF_CUDA_13:  # no driver would help
        return (
            f"torch's CUDA {cuda} does not support a GPU of compute capability {capability}. {cure}"
        )
    if version < (least := LEAST_DRIVER.get(major, 0)):
        other = f", or {OTHER_BUILD}" if version >= min(LEAST_DRIVER.values()) else ""
        return (
            f"NVIDIA driver {driver} is too old for torch's CUDA {cuda}. "
            f"Install driver {least} or later{other}"
        )
    return (
        f"torch's CUDA {cuda} finds no GPU with NVIDIA driver {driver}. "
        "Check `nvidia-smi` and CUDA_VISIBLE_DEVICES"
    )


def kernel_problem(gpu: int) -> str | None:
    """Return why torch's kernels do not run on a visible GPU, with the fix; None if they do.

    Compiled code (`sm_86`) runs on later GPUs of its major version, PTX (`compute_86`) on all
    later ones.
    """
    import torch

    built = re.findall(r"(sm|compute)_(\d+)", " ".join(torch.cuda.get_arch_list()))
    if not built:  # ROCm
        return None
    major, minor = torch.cuda.get_device_capability(gpu)
    for kind, number in built:
        if int(number) <= 10 * major + minor and (kind == "compute" or int(number) // 10 == major):
            return None
    return (
        f"GPU {gpu}, {torch.cuda.get_device_name(gpu)}, is sm_{major}{minor}, but torch is built "
        f"for {', '.join(map('_'.join, built))}. {_cure_for(major + minor / 10)}. Or leave the "
        "GPU out of CUDA_VISIBLE_DEVICES, or set LOSH_DEVICE=cpu"
    )
