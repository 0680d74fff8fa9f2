"""Files that are whole or absent, on whatever disk, and found from DVC's copy of a repository."""

from pathlib import Path

import pytest
from fixtures.permissions import closed, each_closing, umask
from safetensors.numpy import save_file

from losh.core.runtime.files import atomic_write, quoted, resolve_in_repo
from losh.core.runtime.hashes import content_digest
from losh.errors import one_line_errors


def test_a_failed_write_leaves_the_file_as_it_was(tmp_path: Path):
    out = tmp_path / "CKPT"
    out.write_text("old")
    with pytest.raises(ValueError, match="half"), atomic_write(out) as part:
        part.write_text("new")
        raise ValueError("half way")
    assert [path.read_text() for path in tmp_path.iterdir()] == ["old"]


def test_long_names_stay_apart_and_fit_into_a_file_system():
    names = [quoted(f"{'прогулка ' * 9}{end}") for end in "ab"]
    assert names[0] != names[1] and max(map(len, names)) < 150


@pytest.mark.parametrize("name", ["tmp1", "standalone/tmp1"])
@pytest.mark.parametrize(
    ("git", "project"), [(".", "."), (".", "a/project"), ("..", ".")], ids=["root", "sub", "above"]
)
def test_in_dvcs_copy_a_file_that_git_ignores_is_found_in_the_project(
    git: str, project: str, name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """DVC's root is top/: git's root too, with the project in a sub-folder or not, or a sub-folder
    of git's (`dvc init --subdir`).
    """
    top = tmp_path / "above" / "top"
    (top / git / ".git").mkdir(parents=True)
    home = top / project
    home.mkdir(parents=True, exist_ok=True)
    (home / "model.safetensors").touch()
    copy = top / ".dvc/tmp/exps" / name / home.resolve().relative_to((top / git).resolve())
    copy.mkdir(parents=True)
    monkeypatch.chdir(copy)
    found = resolve_in_repo(Path("model.safetensors"))
    assert found.samefile(home / "model.safetensors")
    (copy / "model.safetensors").touch()
    assert resolve_in_repo(Path("model.safetensors")) == Path("model.safetensors")
    monkeypatch.chdir(home)
    assert resolve_in_repo(Path("other")) == Path("other")


@pytest.mark.parametrize("mask", [0o077, 0o002], ids=oct)
def test_weights_obey_the_umask(mask, tmp_path):
    with umask(mask), atomic_write(out := tmp_path / "a.safetensors") as part:
        save_file({}, part)
    assert out.stat().st_mode & 0o777 == 0o666 & ~mask


def test_a_folder_has_no_digest_without_all_of_its_files(tmp_path, capsys):
    (root := tmp_path / "encoder").joinpath("inner").mkdir(parents=True)
    (root / "inner/weights").touch()
    for path, way in each_closing(root):
        with closed(path, way), pytest.raises(SystemExit, match="1"), one_line_errors():
            content_digest(root)  # as a stage does
        (line,) = capsys.readouterr().err.splitlines()
        assert str(path) in line and "Permission denied" in line
    whole = content_digest(root)
    for name in (".cache", "lost+found"):
        (root / name).mkdir()
        with closed(root / name):
            assert content_digest(root) == whole
