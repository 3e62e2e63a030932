"""Fixtures for client tests."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.client import routing, timeouts
from tests.unit.client.scripted_node import ScriptedCluster


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ScriptedCluster]:
    """Three scripted nodes. The nodes and their clients are stopped after the test."""
    scripted = ScriptedCluster(tmp_path)
    scripted.start()
    try:
        yield scripted
    finally:
        scripted.stop()


@pytest.fixture
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Disable the connect timeout, so that a slow handshake does not cause a failover."""
    for module in (routing, timeouts):
        monkeypatch.setattr(module, "CONNECT_TIMEOUT_S", 3600.0)
