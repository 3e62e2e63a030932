"""What `kvctl status` says of a node that is up and has troubles."""

from __future__ import annotations

from pathlib import Path

import pytest

from kvctl.cluster.disk.run_state import ClusterRun
from kvctl.cluster.observe.status import _state_word
from kvctl.cluster.processes.node_processes import ProcessState
from kvctl.cluster_directory import ClusterDirectory
from kvctl_node.protocol.status import NodeSnapshot


@pytest.mark.parametrize(
    ("snapshot", "reason"),
    [
        (NodeSnapshot(), ""),
        (
            NodeSnapshot(state="read-only", accepts_writes=False),
            "it refuses writes: its disk is full or it cannot flush",
        ),
        (
            NodeSnapshot(state="corrupt", accepts_writes=False),
            "some of its records are damaged and are not served; "
            "it refuses writes: its disk is full or it cannot flush",
        ),
        (
            NodeSnapshot(state="corrupt", quarantine_kept="there are no other owners"),
            "some of its records are damaged and are not served; "
            "they are kept as they are, since there are no other owners",
        ),
        (
            NodeSnapshot(clock_correction_ms=86_400_000),
            "its clock is 86,400.0 s behind the others', which it follows",
        ),
        (
            NodeSnapshot(clock_correction_ms=-1500),
            "its clock is 1.5 s ahead of the others', which it follows",
        ),
    ],
)
def test_a_node_in_trouble_is_up_and_says_what_is_wrong(
    snapshot: NodeSnapshot, reason: str, tmp_path: Path
) -> None:
    directory = ClusterDirectory(tmp_path)
    found = _state_word(directory, "n1", ClusterRun(), ProcessState.RUNNING, snapshot)
    assert found == ("up", reason)
