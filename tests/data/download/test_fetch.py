"""Fetching against a server that cuts, lies and forgets ranges; archives that are good and bad."""

import hashlib
import http.server
import io
import os
import random
import socket
import struct
import tarfile
import threading
import time
import zipfile

import pytest
from fixtures.dataset_fixtures import one_line_error
from huggingface_hub import file_download

from losh.data.datasets.discovery import MARKS
from losh.data.download import fetch as fetching
from losh.data.download.fetch import fetch, unpack, unpacked_in

DATA = random.Random(0).randbytes(1_000_000)


class Server:
    """A file at one address, and what shall go wrong with it."""

    def __init__(self):
        self.ranges, self.resets = True, False
        self.cut_after: list[int] = []
        """Bytes after which the n-th answer's connection is cut; no entry: not at all."""
        self.status, self.data = 200, DATA
        self.requests: list[str | None] = []
        """Range header of each request."""
        server = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def log_message(self, *_):
                pass

            def do_GET(self):
                server.answer(self)

        self.listener = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.listener.handle_error = lambda *_: None  # a client that hangs up is part of the play
        self.url = f"http://127.0.0.1:{self.listener.server_port}/file.zip"
        threading.Thread(
            target=self.listener.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True
        ).start()

    def answer(self, request):
        wanted = request.headers.get("Range")
        self.requests.append(wanted)
        start = int(wanted[len("bytes=") : -1]) if wanted and self.ranges else 0
        status = 416 if start >= len(self.data) else 206 if start else self.status
        request.send_response(status)
        if status == 206:
            total = len(self.data)
            request.send_header("Content-Range", f"bytes {start}-{total - 1}/{total}")
        left = self.data[start:] if status in (200, 206) else b""
        request.send_header("Content-Length", str(len(left)))
        request.end_headers()
        cut = self.cut_after.pop(0) if self.cut_after else None
        request.wfile.write(left[:cut])
        request.close_connection = True
        if self.resets and cut is not None:
            linger = struct.pack("ii", 1, 0)
            request.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
            os.close(request.connection.detach())


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setattr(fetching, "PAUSES", (0,) * len(fetching.PAUSES))
    server = Server()
    yield server
    server.listener.shutdown()
    server.listener.server_close()


@pytest.fixture
def target(tmp_path):
    return tmp_path / "deep/file.zip"


def test_a_file_comes_whole_alone_and_once(server, target):
    fetch(server.url, target, hashlib.md5(DATA).hexdigest())
    assert target.read_bytes() == DATA and os.listdir(target.parent) == ["file.zip"]
    fetch(server.url, target)
    assert server.requests == [None]


@pytest.mark.parametrize("resets", [True, False])
@pytest.mark.parametrize("ranges", [True, False])
def test_a_cut_transfer_continues_or_begins_again(server, target, ranges, resets):
    server.cut_after, server.ranges, server.resets = [300_000, 300_000], ranges, resets
    fetch(server.url, target)
    assert target.read_bytes() == DATA and len(server.requests) == 3


def test_attempts_go_on_while_they_advance(server, target):
    server.cut_after = [50_000] * 15
    fetch(server.url, target)
    assert target.read_bytes() == DATA and len(server.requests) == 16


def test_a_server_that_never_lets_it_advance_is_given_up(server, target):
    server.data = DATA * 12  # above the 10 MB that the hub's client takes for progress
    server.cut_after, server.ranges = [11_000_000] * 20, False
    with one_line_error(server.url, "6 attempts", "11.0 MB"):
        fetch(server.url, target)
    assert len(server.requests) == 6 and not target.exists()


@pytest.mark.parametrize(("status", "requests"), [(503, 6), (404, 1)])
def test_a_busy_server_is_asked_again_and_one_that_refuses_is_not(server, target, status, requests):
    server.status = status
    with one_line_error(server.url, str(status)):
        fetch(server.url, target)
    assert len(server.requests) == requests


@pytest.mark.parametrize("there", [400_000, 1_000_000])
def test_the_part_of_a_killed_run_is_continued(server, target, there):
    target.parent.mkdir()
    target.with_name("file.zip.part").write_bytes(DATA[:there])
    fetch(server.url, target)
    assert target.read_bytes() == DATA and server.requests == [f"bytes={there}-"]


def test_what_is_not_the_file_leaves_nothing(server, target):
    with one_line_error(server.url, "MD5"):
        fetch(server.url, target, "0" * 32)
    server.data = b"\n<!DOCTYPE html>Please log in"
    with one_line_error(server.url, "web page"):
        fetch(server.url, target)
    assert os.listdir(target.parent) == []
    server.status = 404
    with one_line_error(server.url, "404"):
        fetch(server.url, target)
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{deaf.getsockname()[1]}/file.zip"
        with one_line_error(url):
            fetch(url, target)
    assert not target.exists()


def make_archive(path, entries):
    """Write a zip or, by the suffix, a tar of names and contents or of TarInfos without any."""
    if path.suffix == ".zip":
        with zipfile.ZipFile(path, "w") as file:
            for name, data in entries:
                file.writestr(name, data)
        return path
    forms = {".gz": "w:gz", ".bz": "w:bz2", ".txz": "w:xz"}
    with tarfile.open(path, forms.get(path.suffix, "w")) as file:
        for name, data in entries:
            info = data if isinstance(data, tarfile.TarInfo) else tarfile.TarInfo()
            info.name, info.size = name, 0 if info is data else len(data)
            file.addfile(info, None if info is data else io.BytesIO(data))
    return path


def files_in(folder):
    files = (path for path in folder.rglob("*") if path.is_file())
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in files}


def typed(kind):
    info = tarfile.TarInfo()
    info.type, info.linkname = kind, "/etc/passwd"
    return info


@pytest.mark.parametrize("name", ["x.zip", "x.tar", "x.tar.gz", "x.tar.bz", "x.txz"])
def test_every_form_is_unpacked_and_a_cut_one_leaves_nothing(tmp_path, name):
    good = {"a/b.txt": b"one", "a/#odd (1) & + !.txt": b"two", "c.txt": random.randbytes(90_000)}
    archive = make_archive(tmp_path / name, good.items())
    unpack(archive, tmp_path / "whole")
    assert files_in(tmp_path / "whole") == good
    data = archive.read_bytes()
    for keep in (0.0, 0.3, 0.8):
        archive.write_bytes(data[: int(keep * len(data))])
        with one_line_error(name), unpacked_in(archive, tmp_path / "out"):
            pass
        assert files_in(tmp_path / "out") == {}


def test_a_tar_cut_between_two_entries_is_no_smaller_archive(tmp_path):
    archive = make_archive(tmp_path / "x.tar", [(f"{i}.bin", bytes(512)) for i in range(4)])
    archive.write_bytes(archive.read_bytes()[: 2 * 1024])  # two of four: a header and a block each
    with one_line_error("x.tar"), unpacked_in(archive, tmp_path / "out"):
        pass
    assert files_in(tmp_path / "out") == {}


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("../evil.txt", b"evil"),
        ("a/../../evil.txt", b"evil"),
        ("/tmp/evil.txt", b"evil"),
        *(("evil.txt", typed(kind)) for kind in (tarfile.SYMTYPE, tarfile.LNKTYPE)),
        *(("evil.txt", typed(kind)) for kind in (tarfile.CHRTYPE, tarfile.FIFOTYPE)),
    ],
)
def test_a_tar_with_links_devices_or_files_outside_is_refused(tmp_path, name, data):
    archive = make_archive(tmp_path / "x.tar", [("good.txt", b"x"), (name, data)])
    with one_line_error("x.tar", "evil.txt"), unpacked_in(archive, tmp_path / "deep/out"):
        pass
    assert not list(tmp_path.rglob("evil.txt")) and files_in(tmp_path / "deep/out") == {}


def test_a_zip_writes_no_link_and_nothing_outside(tmp_path):
    link = zipfile.ZipInfo("link")
    link.external_attr = 0o120777 << 16
    archive = make_archive(tmp_path / "x.zip", [("../../evil.txt", b"x"), (link, "/etc/passwd")])
    unpack(archive, tmp_path / "deep/out")
    assert files_in(tmp_path / "deep/out") == {"evil.txt": b"x", "link": b"/etc/passwd"}
    assert not (tmp_path / "deep/out/link").is_symlink() and not (tmp_path / "evil.txt").exists()


@pytest.mark.parametrize("name", ["x.zip", "x.tar.gz"])
@pytest.mark.parametrize("cause", ["2 files", "above the limit", "GB free"])
def test_too_large_an_archive_leaves_nothing(tmp_path, monkeypatch, name, cause):
    archive = make_archive(tmp_path / name, [(f"{i}", bytes(1000)) for i in range(3)])
    small_disk = fetching.shutil.disk_usage(tmp_path)._replace(free=2999)
    limits = {
        "2 files": (fetching, "MAX_ARCHIVE_FILES", 2),
        "above the limit": (fetching, "MAX_UNPACKED_BYTES", 2999),
        "GB free": (fetching.shutil, "disk_usage", lambda _: small_disk),
    }
    monkeypatch.setattr(*limits[cause])
    with one_line_error(name, cause), unpacked_in(archive, tmp_path / "out"):
        pass
    assert files_in(tmp_path / "out") == {}


@pytest.fixture
def hub(monkeypatch):
    """Two revisions of a dataset; files are recorded by the hub's own client."""
    revisions = {
        "v1": {"train/Masks.tar": {"a": b"1", "gone": b"1"}, "valid/Masks.tar": {"b": b"1"}},
        "v2": {"train/Masks.tar": {"a": b"2"}},
    }
    fetched = {}

    def snapshot_download(repository, repo_type, revision, local_dir):
        for name, entries in revisions[revision].items():
            if fetched.get(name) != entries or not (local_dir / name).exists():
                (local_dir / name).parent.mkdir(exist_ok=True)
                time.sleep(0.02)  # the times of files are coarse
                make_archive(local_dir / name, entries.items())
                time.sleep(0.02)
                fetched[name] = entries
            file_download.write_download_metadata(local_dir, name, revision, "etag")

    monkeypatch.setattr(fetching, "snapshot_download", snapshot_download)


def test_nothing_is_removed_where_nothing_was_fetched(tmp_path, hub, monkeypatch):
    fetching.fetch_repository("a/b@v1", tmp_path)
    file_download.write_download_metadata(tmp_path, "new.json", "interrupted", "etag")
    monkeypatch.setattr(fetching, "snapshot_download", lambda *_, **__: None)
    fetching.fetch_repository("a/b@v1", tmp_path)
    assert files_in(tmp_path / "valid/Masks") == {"b": b"1"}


def test_another_revision_replaces_all_of_the_old_one(tmp_path, hub):
    fetching.fetch_repository("a/b@v1", tmp_path)
    (tmp_path / "valid/mine.txt").write_text("mine")
    fetching.fetch_repository("a/b@v2", tmp_path)
    assert files_in(tmp_path / "train/Masks") == {"a": b"2"}
    assert files_in(tmp_path / "valid") == {"mine.txt": b"mine"}
    fetching.fetch_repository("a/b@v1", tmp_path)
    assert files_in(tmp_path / "valid/Masks") == {"b": b"1"}


@pytest.mark.parametrize("marked", [True, False])
def test_a_folder_stays_until_its_archive_changes(tmp_path, hub, marked):
    fetching.fetch_repository("a/b@v1", tmp_path)
    (tmp_path / "train/Masks/a").write_bytes(b"kept")
    for revision, expected in (("v1", b"kept"), ("v2", b"2")):
        if not marked:  # as earlier releases left it
            fetching.shutil.rmtree(tmp_path / MARKS)
        fetching.fetch_repository(f"a/b@{revision}", tmp_path)
        assert (tmp_path / "train/Masks/a").read_bytes() == expected
