"""Tests for how a corrupt `data.sqlite` is reported and recovered from.

`tests/unit/node/storage/test_storage_recovery.py` covers corruption at many offsets.
"""

from pathlib import Path

import pytest

from kvctl.api import Cluster
from kvctl.cluster.home import Home
from kvctl.errors import NodeStartError
from tests.cli.cli_run import Command
from tests.support.waiting import wait_until


def flip_bit(path: Path, offset: int) -> None:
    content = bytearray(path.read_bytes())
    content[offset] ^= 0x10
    path.write_bytes(content)


@pytest.mark.ci
def test_corrupt_database_is_reported_everywhere_and_salvage_recovers_it(
    two_nodes: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    expected = {f"k{number}": f"{number}" * 500 for number in range(200)}
    client = two_nodes.client()
    with client.batch() as batch:
        for key, value in expected.items():
            batch.put(key, value, w=2)
    two_nodes.stop("n1")
    flip_bit(two_nodes.directory.node("n1") / "data.sqlite", offset=4099)
    with pytest.raises(NodeStartError, match="is corrupt") as caught:
        two_nodes.start("n1")
    recovery = f"kvctl -c {two_nodes.name} salvage n1"
    assert f"`{recovery}`" in caught.value.hint
    status = two_nodes.status().node("n1")
    assert status.state == "dead"
    assert recovery in status.reason
    findings = Home(two_nodes.home).doctor()
    assert [
        recovery in finding.fix for finding in findings if finding.kind == "ended_by_itself"
    ] == [True]
    assert not any(" up`" in finding.fix for finding in findings)
    monkeypatch.setenv("KVCTL_HOME", str(two_nodes.home))
    assert Command(monkeypatch)(*recovery.split()[1:]).code == 0
    wait_until(lambda: not client.status("n1").rebuilding)
    [finding] = Home(two_nodes.home).doctor()
    assert (finding.kind, finding.informational) == ("lost_found", True), "n2 had the data"
    two_nodes.kill("n2")
    for key, value in expected.items():
        assert client.get(key, via="n1", r=1).value == value.encode(), "n1 has the data"
