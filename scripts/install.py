"""Install packages by uv with pip's configuration, or by pip if uv fails. `make` calls this.

Usage: .venv/bin/python scripts/install.py OPTIONS_OF_PIP_INSTALL
"""

import ast
import csv
import os
import shutil
import subprocess
import sys
from pathlib import Path

_VENV = Path(sys.prefix)
_PIP = [sys.executable, "-m", "pip"]
_UV_FAILED = _VENV / ".without-uv"
"""Later calls do not wait for uv again. `make install` removes it when it starts."""
_UNFINISHED = _VENV / ".installing"
"""It is there from the start of an attempt until one succeeds."""
_CACHE = _VENV / ".downloads"
"""uv's cache, until an attempt succeeds. uv links files to its cache, so with a shared one an edit
of a library would reach other environments."""
_VARIABLES = {
    "index-url": ["UV_DEFAULT_INDEX"],
    "extra-index-url": ["UV_INDEX"],
    "trusted-host": ["UV_INSECURE_HOST"],
    "cert": ["SSL_CERT_FILE"],
    "client-cert": ["SSL_CLIENT_CERT"],
    "proxy": ["HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"],
}
"""A setting of pip -> uv's variables. A URL may hold a password, which a command would show."""


def _pip_settings() -> dict[str, str]:
    """Return what `pip install` takes from its files and variables, by the options' names."""
    aloud = os.environ | {"PIP_QUIET": "0"}  # the setting quiet would silence the list
    lines = subprocess.check_output([*_PIP, "config", "list"], text=True, env=aloud).splitlines()
    found = {}
    for section in ("global.", "install.", ":env:."):
        for key, _, value in (line.partition("=") for line in lines if line.startswith(section)):
            found[key.removeprefix(section)] = " ".join(ast.literal_eval(value).split())
    return found


def _uv_settings(pip: dict[str, str]) -> tuple[list[str], dict[str, str]]:
    """Return the options and variables with which uv looks where pip does."""
    bundle = os.environ.get("REQUESTS_CA_BUNDLE") or os.environ.get("CURL_CA_BUNDLE", "")
    pip = {"cert": bundle} | pip
    variables = {name: pip[key] for key in _VARIABLES if pip.get(key) for name in _VARIABLES[key]}
    if links := pip.get("find-links"):
        variables["UV_FIND_LINKS"] = ",".join(links.split())
    # A further index may lack the locked version, or its wheel. The hashes decide what is accepted.
    options = ["--no-config", "--system-certs", "--index-strategy", "unsafe-best-match"]
    if pip.get("no-index", "").lower() in ("1", "true", "yes", "on"):
        options.append("--no-index")
    if os.environ.get("UV_CACHE_DIR"):
        options += ["--link-mode", "copy"]
    else:
        options += ["--link-mode", "hardlink", "--cache-dir", str(_CACHE)]
    if sys.dont_write_bytecode:  # or every stage would compile its libraries again
        options.append("--compile-bytecode")
    return options, variables


def _install_by_uv(arguments: list[str]) -> None:
    lock = str(Path(__file__).with_name("installer.lock"))
    pinned = ["--quiet", "--only-binary", ":all:", "--require-hashes", "-r", lock]
    subprocess.run([*_PIP, "install", *pinned], check=True)
    options, variables = _uv_settings(_pip_settings())
    command = [sys.executable, "-m", "uv", "pip", "install", "--python", sys.executable]
    command.append("--quiet")  # or it prints a line for each package, and two for a large one
    patience = {"UV_HTTP_RETRIES": "1"}  # pip is the next attempt
    subprocess.run(
        [*command, *options, *arguments], env=patience | os.environ | variables, check=True
    )


def _begin_attempt() -> None:
    """Clear up after an unfinished one. Both installers take a package's metadata for all of it."""
    for folder in [*_VENV.glob(".tmp*"), *_VENV.glob("pip-*")]:  # unpacked wheels
        shutil.rmtree(folder, ignore_errors=True)
    for info in _VENV.glob("lib/*/site-packages/*.dist-info") if _UNFINISHED.exists() else ():
        if not _is_whole(info):
            print(f"note: {info.stem} was left incomplete, and is installed again", flush=True)
            shutil.rmtree(info)
    _UNFINISHED.touch()


def _is_whole(info: Path) -> bool:
    """Whether a package has its listed files, and INSTALLER, which is written after its scripts."""
    if not (info / "RECORD").is_file():
        return False
    rows = csv.reader((info / "RECORD").read_text(encoding="utf-8").splitlines())
    files = [info.parent / row[0] for row in rows if row and not row[0].endswith(".pyc")]
    return bool(files) and all(map(os.path.exists, [info / "INSTALLER", *files]))


def main(arguments: list[str]) -> int:
    """Install into this Python's environment; return the exit code."""
    os.environ["TMPDIR"] = str(_VENV)  # both keep gigabytes there, and /tmp is often small
    if not (code := _install(arguments)):
        shutil.rmtree(_CACHE, ignore_errors=True)
        _UNFINISHED.unlink()
    return code


def _install(arguments: list[str]) -> int:
    if not _UV_FAILED.exists():
        _begin_attempt()
        try:
            _install_by_uv(arguments)
            return 0
        except subprocess.CalledProcessError, OSError, SyntaxError, ValueError:
            print("note: uv failed, so pip installs the packages, which takes longer", flush=True)
            _UV_FAILED.touch()
    _begin_attempt()
    return subprocess.run([*_PIP, "install", *arguments], check=False).returncode


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(130)
