"""Tests that waits take a hidden cut into account without naming it, before the nodes notice it."""

from unittest.mock import Mock

import pytest

from kvctl.cluster.hint_states import HintState
from kvctl.cluster.monitoring.wait import check_noticed
from kvctl.cluster.repair import _are_stuck, hints_document
from kvctl.engine.reports import ClusterStatus
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.protocol.admin_messages import FaultsAnswer, HintQueueRow, HintsAnswer
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import NodeSnapshot, PeerSnapshot
from tests.support.node_statuses import node_status

NAMES = ("n1", "n2")


def nodes_with_a_cut(*, hidden: bool, reachable: bool = True) -> Mock:
    cut = LinkFault(id="f1", kind="link", links=(NAMES,), drop=True, hidden=hidden)
    snapshots = {
        name: NodeSnapshot(peers={peer: PeerSnapshot(reachable=reachable)}, accepts_writes=True)
        for name, peer in (NAMES, NAMES[::-1])
    }
    nodes = Mock(names=NAMES, dcs={})
    nodes.broadcast.return_value = dict.fromkeys(NAMES, FaultsAnswer.listing([cut]))
    nodes.status.return_value = nodes.connections.query_status.return_value = snapshots
    return nodes


def test_wait_noticed_waits_for_a_hidden_cut_without_naming_its_nodes() -> None:
    assert "n1 has not detected that n2" in check_noticed(nodes_with_a_cut(hidden=False)).reason
    assert (
        check_noticed(nodes_with_a_cut(hidden=True)).reason
        == "a node has not detected a hidden fault"
    )
    assert check_noticed(nodes_with_a_cut(hidden=True, reachable=False)) is None


@pytest.mark.parametrize(
    ("hidden", "state"), [(False, HintState.UNREACHABLE), (True, HintState.DELIVERING)]
)
def test_handoff_gives_up_on_any_cut_but_shows_only_a_visible_one(
    hidden: bool, state: HintState
) -> None:
    responses = {"n1": HintsAnswer(queues=(HintQueueRow(target="n2", count=1),))}
    nodes = nodes_with_a_cut(hidden=hidden)
    snapshots, faults = nodes.status(), nodes.broadcast()["n1"].including_hidden
    config = ClusterConfig(tuple(map(NodeSpec, NAMES)))
    statuses = tuple(node_status(name, snapshot=snapshots[name]) for name in NAMES)
    status = ClusterStatus(cluster="c", quorum=config.quorum, epoch=1, nodes=statuses)
    engine = Mock(config=config, status=lambda timeout_s: status.with_details(faults, ()))
    queues = hints_document(engine, responses, ["n1"]).queues
    assert (queues[0].state, _are_stuck(engine, nodes, queues)) == (state, True)
