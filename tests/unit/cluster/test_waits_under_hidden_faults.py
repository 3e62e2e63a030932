"""Tests that waits take a hidden cut into account without naming it, before the nodes notice it."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from kvctl.cluster.hint_states import HintState
from kvctl.cluster.monitoring.wait import check_noticed
from kvctl.cluster.repair import _diagnose_hints
from kvctl_node.protocol.admin_messages import FaultsAnswer, HintQueueRow, HintsAnswer
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import NodeSnapshot, PeerSnapshot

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
    assert "n1 has not detected that n2" in check_noticed(nodes_with_a_cut(hidden=False))
    assert check_noticed(nodes_with_a_cut(hidden=True)) == "a node has not detected a hidden fault"
    assert check_noticed(nodes_with_a_cut(hidden=True, reachable=False)) == ""


@pytest.mark.parametrize(
    ("hidden", "state"), [(False, HintState.UNREACHABLE), (True, HintState.DELIVERING)]
)
def test_handoff_gives_up_on_any_cut_but_shows_only_a_visible_one(
    hidden: bool, state: HintState
) -> None:
    responses = {"n1": HintsAnswer(queues=(HintQueueRow(target="n2", count=1),))}
    document, can_drain = _diagnose_hints(nodes_with_a_cut(hidden=hidden), responses, ["n1"])
    assert (document.queues[0].state, can_drain) == (state, False)
