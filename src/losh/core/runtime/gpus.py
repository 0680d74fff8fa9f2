"""Why the installed PyTorch cannot use an NVIDIA GPU of this machine."""

import os
import re
import subprocess

LEAST_DRIVER = {12: 525, 13: 580}
"""By CUDA's major version (NVIDIA, "Minor Version Compatibility")."""
OTHER_BUILD = "another build of torch (docs/install.md)"


def nvidia_driver() -> str | None:
    """Return the driver's version; None where there is no GPU, or all are hidden on purpose."""
    if os.environ.get("CUDA_VISIBLE_DEVICES") in ("", "-1"):
        return None
    command = ["nvidia-smi", "--query-gpu=driver_version", "--format=csv,noheader"]
    try:
        answer = subprocess.run(command, capture_output=True, text=True, timeout=30).stdout
    except (OSError, subprocess.TimeoutExpired):
        return None
    version = re.match(r"\d+(\.\d+)+", answer)
    return version[0] if version else None


def driver_problem() -> str | None:
    """Return why torch finds no GPU although the driver has one, with the fix; else None."""
    import torch

    if torch.cuda.is_available() or not (driver := nvidia_driver()):
        return None
    cuda = torch.version.cuda
    if not cuda:
        return f"there is an NVIDIA GPU, but torch is built without CUDA. Install {OTHER_BUILD}"
    least = LEAST_DRIVER.get(int(cuda.partition(".")[0]), 0)
    if int(driver.partition(".")[0]) < least:
        return (
            f"NVIDIA driver {driver} is too old for torch's CUDA {cuda}. "
            f"Install driver {least} or later, or {OTHER_BUILD}"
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
        f"for {', '.join(map('_'.join, built))}. Install {OTHER_BUILD}, leave the GPU out of "
        "CUDA_VISIBLE_DEVICES, or set LOSH_DEVICE=cpu"
    )
