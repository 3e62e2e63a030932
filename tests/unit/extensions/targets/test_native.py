"""Tests for a check's requirements on an existing kvctl cluster, and for the state it preserves."""

from contextlib import suppress
from pathlib import Path
from unittest.mock import Mock, call

import pytest

from kvctl.cluster.engine import BuiltinEngine
from kvctl.engine.base import EngineOptions
from kvctl.engine.change_request import MembershipChange
from kvctl.errors import UndecidedError, WaitTimeoutError
from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl.extensions.targets.native import KvctlTarget, config_guarantees
from kvctl.extensions.targets.native_faults import TemporaryNodes, fault_lifecycle
from kvctl.paths import cluster_directory
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig


def test_stopped_nodes_are_not_started_and_make_the_check_inconclusive(
    tmp_path: Path,
) -> None:
    directory = cluster_directory("shop", tmp_path)
    directory.path.mkdir(parents=True, mode=0o700)
    directory.write_format()
    nodes = (NodeSpec("n1"), NodeSpec("n2"))
    directory.save(ClusterConfig(nodes, quorum=QuorumConfig(2, 1, 1), cluster_id="1" * 32))
    cluster = BuiltinEngine(EngineOptions("shop", home=tmp_path))
    with pytest.raises(UndecidedError, match="n1, n2 are stopped") as caught:
        KvctlTarget(cluster).wait_for_convergence(timeout_s=1.0)
    assert "kvctl start n1 n2" in (caught.value.hint or "")
    assert cluster.running_pids() == {}


@pytest.mark.parametrize(("level", "is_recent"), [("local", False), ("quorum", True)])
def test_local_consistency_level_does_not_guarantee_recency(level: str, is_recent: bool) -> None:
    nodes = (NodeSpec("n1", dc="a"), NodeSpec("n2", dc="b"))
    strict = QuorumConfig(2, 2, 2, mode="strict")
    config = ClusterConfig(nodes, quorum=strict, replicas={"a": 1, "b": 1}, level=level)
    assert (Guarantee.RECENCY in config_guarantees(config)) == is_recent


@pytest.mark.parametrize("kind", [FaultKind.KILL, FaultKind.RESTART])
@pytest.mark.parametrize("running", [("n1",), ()])
def test_a_fault_restarts_only_the_nodes_that_it_took_down(
    kind: FaultKind, running: tuple[str, ...]
) -> None:
    """An overlapping fault may have taken the node down, and `start()` would start all nodes."""
    cluster = Mock(spec=BuiltinEngine)
    cluster.kill.return_value = cluster.stop.return_value = running
    fault = PlannedFault(0, kind, 0.0, 1.0, ("n1",))
    assert [*fault_lifecycle(cluster, fault)] == [0, len(running)]
    assert cluster.start.mock_calls == [call(name, wait=False) for name in running]


class FakeMembers:
    """A membership whose changes take effect even if the call that `times_out` fails."""

    def __init__(self, times_out: str) -> None:
        self.config = ClusterConfig(tuple(map(NodeSpec, ("n1", "n2", "n3"))))
        self.times_out = times_out

    def begin(self, change: MembershipChange, *, timeout_s: float) -> Mock:
        nodes = [spec for spec in self.config.nodes if spec.name not in change.leaving]
        self.config = ClusterConfig((*nodes, *change.joining))
        if self.times_out == "begin":
            raise WaitTimeoutError("timed out")
        return Mock(moves=5)

    def wait_and_finalize(self, *, timeout_s: float) -> None:
        if self.times_out == "wait":
            raise WaitTimeoutError("timed out")


@pytest.mark.parametrize(("times_out", "moves"), [("", [0, 10]), ("wait", [0, 5]), ("begin", [])])
def test_a_temporary_node_is_removed_even_if_its_fault_timed_out(
    times_out: str, moves: list[int]
) -> None:
    members, reported = FakeMembers(times_out), []
    temporary = TemporaryNodes(members)
    with suppress(WaitTimeoutError):
        reported.extend(temporary.lifecycle())
    assert (reported, len(members.config.nodes)) == (moves, 4 if times_out else 3)
    members.times_out = ""
    temporary.decommission_all(timeout_s=1.0)
    assert members.config.names == ("n1", "n2", "n3")
