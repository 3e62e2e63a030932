"""Tests for how the autoscaler's worker applies and reports its policy's decisions."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.cluster.membership.manager import NotStartedError
from kvctl.cluster.state.autoscale import AutoscaleState, read_state, write_state
from kvctl.errors import NameTakenError, PortTakenError, WaitTimeoutError
from kvctl.extensions.autoscaler.daemon import Worker
from kvctl.extensions.autoscaler.policy import OUT, STAY, Blocker, Decision, Sample
from kvctl.paths import ClusterDirectory
from kvctl_node.config import ClusterConfig, NodeSpec

CONFIG = ClusterConfig(nodes=tuple(NodeSpec(f"n{number}") for number in range(1, 5)))


@pytest.fixture
def engine(tmp_path: Path) -> Mock:
    """A cluster of four nodes, the last of which the autoscaler added."""
    engine = Mock(directory=ClusterDirectory(tmp_path), config=CONFIG)
    engine.members().config = CONFIG
    write_state(engine.directory, AutoscaleState(added=("n4",)))
    return engine


@pytest.mark.parametrize(
    ("error", "added"),
    [
        pytest.param(NameTakenError("a test"), ("n4",), id="a user added the node first"),
        pytest.param(NotStartedError("a test"), ("n4",), id="a user is still adding the node"),
        pytest.param(PortTakenError("a test"), ("n4",), id="the node was discarded"),
        pytest.param(WaitTimeoutError("a test"), ("n4", "n5"), id="the node may still join"),
    ],
)
def test_a_failed_scale_out_claims_the_node_only_if_it_may_still_join(
    engine: Mock, error: Exception, added: tuple[str, ...]
) -> None:
    engine.members().begin.side_effect = error
    Worker(engine)._apply(Decision(OUT, 0.9, "busy"), Sample(0.0, ()))
    state = read_state(engine.directory)
    assert (state.added, state.blocked) == (added, ("a test",))
    assert "retry" in state.next_step


def test_the_saved_state_has_the_text_of_each_blocker(engine: Mock) -> None:
    decision = Decision(STAY, 0.9, "busy", (Blocker("CPU", "91%"),), is_held_by_cpu=True)
    Worker(engine)._save_decision(decision)
    state = read_state(engine.directory)
    assert (state.blocked, state.is_held_by_cpu) == (("CPU (91%)",), True)


def test_a_blocked_decision_is_logged_again_only_after_its_causes_change(engine: Mock) -> None:
    worker, nodes = Worker(engine), Mock(names=CONFIG.names)
    cpu = [(Blocker("CPU", usage),) for usage in ("91%", "97%", "93%")]
    down = [(Blocker(f"db-{number} is down"),) for number in (1, 2)]
    for blocked in (cpu[0], cpu[1], (), cpu[2], *down):
        worker._report(nodes, Decision(STAY, 0.9, "busy", blocked), len(CONFIG.nodes))
    logged = [call.args[0]["n1"].blocked for call in nodes.query.call_args_list]
    assert logged == [("CPU (91%)",), ("CPU (93%)",), ("db-1 is down",), ("db-2 is down",)]
