"""Processes that Gloo cannot connect say which variable helps."""

from unittest.mock import Mock

import pytest
from fixtures.dataset_fixtures import one_line_error

from losh.core.runtime import distributed

REFUSED = (
    "Gloo connectFullMesh failed with [gloo/transport/tcp/pair.cc:152] timed out connecting: "
    "SO_ERROR: Connection refused, remote=[127.0.1.1]:4711\nException raised from ..."
)


@pytest.fixture(autouse=True)
def one_of_two(monkeypatch, tmp_path):
    monkeypatch.setenv("WORLD_SIZE", "2")
    monkeypatch.setenv("LOSH_DEVICE", "cpu")
    monkeypatch.setenv(distributed.RENDEZVOUS, f"file://{tmp_path}/rendezvous")


def test_a_host_name_that_is_a_loopback_address(monkeypatch):
    monkeypatch.setattr(
        distributed.dist, "init_process_group", Mock(side_effect=RuntimeError(REFUSED))
    )
    with one_line_error("connectFullMesh", "GLOO_SOCKET_IFNAME"):
        distributed.start()


def test_an_interface_that_does_not_exist(monkeypatch):
    monkeypatch.setenv("GLOO_SOCKET_IFNAME", "nonesuch0")
    with one_line_error("nonesuch0", "GLOO_SOCKET_IFNAME"):
        distributed.start()
