"""When JHMDB's own links fail, `download` takes pinned copies; here both are a local server."""

import functools
import http.server
import shutil
import threading
import zipfile
from dataclasses import replace
from pathlib import Path

import av
import pytest
from fixtures.dataset_fixtures import make_jhmdb, one_line_error
from fixtures.tiny_training import shipped

from losh.checks.sizes import download_sizes
from losh.core.configuration import check_params
from losh.core.media.decoding import image_size
from losh.core.media.pictures import read_image
from losh.core.params import PairsParams, PublishedParams
from losh.core.runtime.hashes import content_digest
from losh.data.datasets.published.jhmdb_sentences import Reader
from losh.data.datasets.sources import downloaded_videos, open_reader
from losh.data.download import download
from losh.data.download.mirrors import MIRRORS
from losh.data.download.prepare import _find
from losh.data.download.versions import files_of
from losh.errors import UserError

KIND = "jhmdb_sentences"
PARAMS = PublishedParams(kind=KIND, require_sample_list=True, verify="decode")


def write_avi(pictures, path):
    path.parent.mkdir(parents=True, exist_ok=True)
    with av.open(str(path), "w") as file:
        stream = file.add_stream("mpeg4", rate=25)
        stream.cctx.height, stream.cctx.width = image_size(pictures[0])
        for picture in pictures:
            file.mux(stream.encode(av.VideoFrame.from_ndarray(read_image(picture), "rgb24")))
        file.mux(stream.encode())


@pytest.fixture
def served(tmp_path, monkeypatch):
    """The folder of a server that has the copies and none of the official files."""
    whole, served = make_jhmdb(tmp_path / "whole", published_samples=True), tmp_path / "served"
    served.mkdir()
    with (
        zipfile.ZipFile(served / "frames", "w") as videos,
        zipfile.ZipFile(served / "masks", "w") as masks,
    ):
        videos.writestr("repo-abc/README.md", "not wanted")
        for name in Reader(KIND, KIND, whole).folders.values():
            avi = whole / f"videos/{name}.avi"
            write_avi(sorted((whole / "Rename_Images" / name).glob("0*.png")), avi)
            videos.write(avi, f"repo-abc/data/{name}.avi")
            masks.write(whole / f"puppet_mask/{name}/puppet_mask.mat", f"repo-abc/mask/{name}.mat")
    for copy in MIRRORS[KIND][2:]:
        shutil.copy(whole / copy.target, served / copy.part)
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=served)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        local = [
            replace(copy, url=f"{url}/{copy.part}", digest=content_digest(whole / copy.target))
            for copy in MIRRORS[KIND]
        ]
        monkeypatch.setitem(MIRRORS, KIND, local)
        monkeypatch.setattr(Reader, "files", [replace(f, url=f"{url}/gone") for f in Reader.files])
        monkeypatch.delenv("LOSH_JHMDB_SENTENCES", raising=False)
        monkeypatch.chdir(tmp_path)
        yield served
        server.shutdown()


def test_the_copies_are_taken_named_as_unofficial_and_read(served, capsys):
    dataset = download(KIND, PARAMS, Path("raw"))
    assert capsys.readouterr().out.count("unofficial copy") == 4
    assert dataset["found"]["videos"] == 4 and not any(dataset["faults"].values())
    video = downloaded_videos(Path("raw"))[0]
    assert video.media.suffix == ".avi" and len(list(open_reader(Path("raw")).frames(video))) == 8


def test_other_contents_are_refused_and_finished_parts_are_kept(served):
    right = (served / "masks").read_bytes()
    with zipfile.ZipFile(served / "masks", "a") as masks:
        masks.writestr("repo-abc/mask/run/more.mat", "other")
    with one_line_error("differ from the pinned", "puppet_mask"):
        download(KIND, PARAMS, Path("raw"))
    assert not Path("data/sources", KIND, "puppet_mask").exists()
    (served / "masks").write_bytes(right)
    (served / "frames").unlink()
    assert download(KIND, PARAMS, Path("raw"))["found"]["videos"] == 4


def test_an_unreachable_sample_list_stops_only_those_who_require_it(served, capsys):
    (served / MIRRORS[KIND][-1].part).unlink()
    with pytest.raises(UserError, match="by hand"):
        download(KIND, PARAMS, Path("raw"))
    assert download(KIND, PublishedParams(kind=KIND), Path("raw"))["found"]["videos"] == 4
    assert "without the published list" in capsys.readouterr().out


def test_our_own_splits_never_ask_for_the_official_files(served, capsys):
    _, files = files_of("pairs", PairsParams(kind="jhmdb_pairs"))
    assert (_find(KIND, files, "all")[0] / "videos").is_dir()
    assert "/gone" not in capsys.readouterr().out


@pytest.mark.parametrize(
    ("split", "least", "most"), [("halves", 2e8, 5e8), ("published", 7e9, 9e9)]
)
def test_the_disks_estimate_counts_a_download_until_it_is_done(served, split, least, most):
    datasets = {KIND: {"kind": KIND, "split": split}}
    params = check_params(shipped(datasets=datasets, train__datasets=[KIND]))
    assert least < sum(download_sizes([KIND], params)) < most
    _find(KIND, params.datasets[KIND], "all")
    assert sum(download_sizes([KIND], params)) == 0
