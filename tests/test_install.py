"""scripts/install.py: uv gets pip's configuration, and pip takes over if uv fails."""

import os
import runpy
import subprocess
import sys
from pathlib import Path

import pytest
from fixtures.repository import ROOT


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Return a function that runs the script with real settings of pip, and installs nothing."""
    for name in [name for name in os.environ if name.startswith(("PIP_", "UV_"))]:
        monkeypatch.delenv(name)
    (tmp_path / "pip.conf").write_text(
        "[global]\nindex-url = https://a.invalid\nproxy = http://proxy.invalid\ncert = a.pem\n"
        "find-links =\n  one\n  two\n[install]\nindex-url = https://me:secret@b.invalid\n"
    )
    monkeypatch.setenv("PIP_CONFIG_FILE", str(tmp_path / "pip.conf"))
    monkeypatch.setenv("PIP_CERT", "b.pem")
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    main, real = runpy.run_path(str(ROOT / "scripts/install.py"))["main"], subprocess.run

    def run(failing=""):
        calls = []

        def record(command, check=False, **options):
            if "config" in command:
                return real(command, check=check, **options)
            if "wanted" in command:
                calls.append((command[2:], options.get("env")))
            return real(["false" if command[2] == failing else "true"], check=check)

        monkeypatch.setattr(subprocess, "run", record)
        return main(["wanted"]), calls

    return run


def test_uv_looks_where_pip_does(install, monkeypatch):
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    code, [(command, variables)] = install()
    assert code == 0 and command[0] == "uv" and {"--compile-bytecode", "--quiet"} <= {*command}
    names = "UV_DEFAULT_INDEX", "HTTPS_PROXY", "SSL_CERT_FILE", "UV_FIND_LINKS"
    expected = ["https://me:secret@b.invalid", "http://proxy.invalid", "b.pem", "one,two"]
    assert [variables[name] for name in names] == expected and "secret" not in str(command)


def test_pip_takes_over_and_uv_is_not_tried_again(install, capsys):
    code, calls = install(failing="uv")
    assert code == 0 and [command[0] for command, _ in calls] == ["uv", "pip"]
    assert "uv failed" in capsys.readouterr().out
    assert install() == (0, [(["pip", "install", "wanted"], None)])
    assert install(failing="pip")[0] == 1


def test_a_quiet_pip_still_gives_its_index(install, monkeypatch):
    monkeypatch.setenv("PIP_QUIET", "1")
    assert install()[1][0][1]["UV_DEFAULT_INDEX"].endswith("b.invalid")


def test_what_an_unfinished_attempt_left_half_is_installed_again(install, tmp_path):
    install(failing="pip")
    site = tmp_path / "lib/python3/site-packages"
    for name in ("whole", "lacks_code", "lacks_scripts"):
        (site / f"{name}.dist-info").mkdir(parents=True)
        (site / f"{name}.dist-info/RECORD").write_text(f"{name}.py,,\n")
    for name in ("whole.py", "lacks_scripts.py"):
        (site / name).touch()
    for name in ("whole", "lacks_code"):
        (site / f"{name}.dist-info/INSTALLER").touch()
    (tmp_path / ".tmpwheels/archive").mkdir(parents=True)
    assert install()[0] == 0 and not (tmp_path / ".tmpwheels").exists()
    (site / "whole.py").unlink()  # after a success, that is the user's doing
    install()
    assert [path.stem for path in site.glob("*.dist-info")] == ["whole"]


def test_no_file_is_linked_to_a_cache_that_other_environments_use(install, tmp_path, monkeypatch):
    def option(command, name):
        return command[command.index(name) + 1]

    [(command, _)] = install()[1]
    cache = Path(option(command, "--cache-dir"))
    assert cache.parent == tmp_path
    monkeypatch.setenv("UV_CACHE_DIR", str(tmp_path / "shared"))
    [(command, _)] = install()[1]
    assert option(command, "--link-mode") == "copy" and "--cache-dir" not in command
    cache.mkdir()
    assert install(failing="uv")[0] == 0 and not cache.exists()
