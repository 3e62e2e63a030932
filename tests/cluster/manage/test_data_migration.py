"""Tests that real nodes migrate an earlier release's data completely or change nothing.

`tests/unit/node/storage/test_migrations.py` covers the storage formats of all earlier releases.
"""

import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kvctl.api import Cluster
from kvctl.client import connect
from kvctl.engine.caller import Caller
from kvctl.errors import HomeError
from kvctl_node.storage.migrations import FORMAT_VERSION
from tests.old_formats.stores import expected_values, unpack


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A home with a cluster from the first release, killed during a network partition."""
    path = unpack(4, tmp_path)
    monkeypatch.setenv("KVCTL_HOME", str(path))
    yield path
    Cluster(name="shop", home=path).down(purge=True)


def test_cluster_killed_during_a_partition_migrates_without_data_loss(home: Path) -> None:
    """The host has rebooted since the cluster was killed, so the nodes rebuild their data.

    The rebuild can finish only after the network partition is healed.
    """
    messages: list[str] = []
    cluster = Cluster(name="shop", home=home, caller=Caller(notify=messages.append))
    report = cluster.up()
    # On a slow host, progress messages precede the final one.
    assert messages[-1] == (
        f"upgraded the data on n1, n2, n3, n4 from storage format 4 to {FORMAT_VERSION}"
    )
    messages_after_upgrade = list(messages)
    assert (report.config.quorum.r, report.config.quorum.w) == (1, 2)
    assert [(fault.id, fault.kind) for fault in cluster.faults()] == [
        ("f1", "link"),
        ("f2", "partition"),
    ]
    cluster.heal()
    cluster.wait("converged")
    with connect("shop") as client:
        found = {result.text: sorted(map(bytes.decode, result.values)) for result in client.scan()}
        known = expected_values(home)
        assert found == {key: values for key, values in known.items() if values}
        assert not any(client.get(key, r=3).found for key, values in known.items() if not values)
    assert cluster.up().announcements == ()
    assert messages == messages_after_upgrade, "the migration should run only once"


@pytest.mark.parametrize("command", [Cluster.up, Cluster.restart])
def test_insufficient_disk_space_is_reported_before_anything_changes(
    home: Path, monkeypatch: pytest.MonkeyPatch, command: Callable[[Cluster], object]
) -> None:
    before = {path: path.read_bytes() for path in home.rglob("*") if path.is_file()}
    usage = shutil.disk_usage(home)._replace(free=1_000_000)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
    with pytest.raises(HomeError, match=r"\d MB required, \d MB short"):
        command(Cluster(name="shop", home=home))
    assert {path: path.read_bytes() for path in home.rglob("*") if path.is_file()} == before
