"""A node whose `data.sqlite` is damaged: what it says, where it is seen, and the way out.

`tests/unit/node/storage/test_storage_recovery.py` damages it in many places.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from kvctl.api import Cluster
from kvctl.cluster.home import Home
from kvctl.errors import NodeStartError
from tests.cli.cli_run import Command

Eventually = Callable[[Callable[[], object]], None]


def flip(path: Path, place: int) -> None:
    content = bytearray(path.read_bytes())
    content[place] ^= 0x10
    path.write_bytes(content)


def test_a_damaged_database_is_said_wherever_one_looks_and_the_way_out_works(
    two_nodes: Cluster, eventually: Eventually, monkeypatch: pytest.MonkeyPatch
) -> None:
    expected = {f"k{number}": f"{number}" * 500 for number in range(200)}
    client = two_nodes.client()
    with client.batch() as batch:
        for key, value in expected.items():
            batch.put(key, value, w=2)
    two_nodes.stop("n1")
    flip(two_nodes.directory.node("n1") / "data.sqlite", place=4099)
    with pytest.raises(NodeStartError, match="is corrupt") as refusal:
        two_nodes.start("n1")
    way_out = f"kvctl -c {two_nodes.name} wipe n1"
    assert f"`{way_out}`" in refusal.value.hint
    seen = two_nodes.status().node("n1")
    assert seen.state == "dead"
    assert way_out in seen.reason
    found = Home(two_nodes.home).doctor()
    assert [way_out in one.fix for one in found if one.kind == "ended_by_itself"] == [True]
    monkeypatch.setenv("KVCTL_HOME", str(two_nodes.home))
    assert Command(monkeypatch)(*way_out.split()[1:]).code == 0
    eventually(lambda: not client.status("n1").rebuilding)
    two_nodes.kill("n2")
    for key, value in expected.items():
        assert client.get(key, via="n1", r=1).value == value.encode(), "from its own disk"
