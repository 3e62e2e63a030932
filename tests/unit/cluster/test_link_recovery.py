"""Tests for the links that `heal` and `resume` wait for."""

from functools import partial
from typing import Any
from unittest.mock import MagicMock, Mock

import msgspec
import pytest

from kvctl.cluster.faults import link_recovery
from kvctl.cluster.faults.link_recovery import (
    check_links,
    disconnected_nodes,
    recovering_links,
    slowed_links,
    wait_for_links,
)
from kvctl.cluster.monitoring.admin_client import RESPONSE_TIMEOUT_S
from kvctl_node.protocol.admin_messages import FAULTS, NoArguments
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import NodeSnapshot

LINKS = [("n1", "n2"), ("n2", "n1")]


def fault(*links: str, **effect: Any) -> LinkFault:
    pairs = [link.split(">") for link in links]
    return msgspec.convert({"id": "f1", "kind": "link", "links": pairs, **effect}, LinkFault)


def snapshots(view_of_n2: dict[str, Any] | None, **n2: Any) -> dict[str, NodeSnapshot]:
    fields = {
        "n1": {"peers": {} if view_of_n2 is None else {"n2": view_of_n2}},
        "n2": {"peers": {"n1": {"reachable": True}}, **n2},
    }
    return msgspec.convert(fields, dict[str, NodeSnapshot])


def test_only_node_links_and_slow_disks_disconnect_nodes() -> None:
    faults = [
        fault("n1>n2", "client>n3", drop=True),
        fault(nodes=["n4"], disk_delay_ms=2000),
        fault(nodes=["n5"], disk_full=True),
    ]
    assert disconnected_nodes(faults) == {"n1", "n2", "n4"}


@pytest.mark.parametrize(
    ("remaining", "is_awaited"),
    [
        ([], True),
        ([fault("n2>n1", drop=True)], False),
        ([fault("n1>n2", loss=0.5, messages="ping")], False),
        ([fault("n1>n2", loss=1.0, messages="put")], True),
        ([fault("n1>n2", delay_ms=600)], True),
        ([fault("n1>n2", "n2>n1", delay_ms=600)], False),
        ([fault("n1>n2", delay_ms=600, jitter_ms=400)], False),
        ([fault("n1>n2", delay_ms=999), fault(nodes=["n2"], disk_full=True)], True),
        ([fault("n1>n2", delay_ms=600), fault(nodes=["n2"], disk_delay_ms=600)], False),
    ],
)
def test_link_is_awaited_unless_a_fault_breaks_its_probes(
    remaining: list[LinkFault], is_awaited: bool
) -> None:
    links = recovering_links(["n1", "dead"], ["n1", "n2", "n3"], remaining, probe_timeout_ms=1000)
    assert set(links) == {("n1", "n3"), ("n3", "n1"), *(LINKS if is_awaited else ())}


@pytest.mark.parametrize(
    ("nodes", "reason"),
    [
        (snapshots({"reachable": True, "unanswered_ms": 50}), ""),
        (snapshots({"reachable": True, "unanswered_ms": 900}), "n1 cannot reach n2"),
        (snapshots({"reachable": False}), "n1 cannot reach n2"),
        (snapshots({"reachable": False}, blocked="force-removal"), ""),
        (snapshots({"reachable": False}, screening="stale disk"), ""),
        (snapshots(None), ""),
        ({"n1": NodeSnapshot()}, "n2 is not responding"),
    ],
    ids=["new probe", "lost probe", "unreachable", "blocked", "checking", "not a member", "silent"],
)
def test_check_links(nodes: dict[str, NodeSnapshot], reason: str) -> None:
    assert check_links(nodes, LINKS, waited_ms=50) == reason


@pytest.mark.parametrize(
    ("remaining", "is_awaited"),
    [
        ([], True),
        ([fault("n1>n3", delay_ms=900), fault("n1>n2", delay_ms=900, messages="put")], True),
        ([fault("n1>n2", duplicate=0.5)], True),
        ([fault("n2>n1", delay_ms=900)], False),
        ([fault("n1>n2", delay_ms=900, messages="ping")], False),
        ([fault(nodes=["n1"], disk_delay_ms=500)], False),
    ],
)
def test_late_peer_is_awaited_unless_a_fault_slows_it(
    remaining: list[LinkFault], is_awaited: bool
) -> None:
    nodes = snapshots({"reachable": True, "pace": "too late"})
    reason = check_links(nodes, LINKS, 50, slowed_links(LINKS, remaining))
    assert reason == ("n1 still finds n2 too late" if is_awaited else "")


def test_wait_ends_when_the_links_work_or_are_no_longer_awaited() -> None:
    nodes = MagicMock(names=("n1", "n2"))
    query = nodes.connections.query_status
    query.side_effect = [snapshots({"reachable": works}) for works in (False, True)]
    assert wait_for_links(nodes, lambda: LINKS, timeout_s=60) == ""
    assert query.call_count == 2

    query.side_effect, query.return_value = None, snapshots({"reachable": False})
    assert wait_for_links(nodes, iter([LINKS, []]).__next__, timeout_s=60) == ""
    assert wait_for_links(nodes, lambda: LINKS, timeout_s=0) == "n1 cannot reach n2"


def test_a_wait_makes_the_nodes_reread_their_faults_and_accepts_a_slowed_link() -> None:
    nodes = Mock(names=("n1", "n2", "n3"))
    late = snapshots({"reachable": True, "pace": "too late"})
    nodes.connections.query_status = lambda names, *, timeout_s: {
        name: late[name] for name in names
    }
    assert wait_for_links(nodes, lambda: LINKS, timeout_s=0) == "n1 still finds n2 too late"
    arguments = dict.fromkeys(("n1", "n2"), NoArguments())
    nodes.query.assert_called_with(arguments, FAULTS, may_refuse=True)
    for effect in ({"delay_ms": 900}, {"jitter_ms": 900}):
        remaining = partial(list, [fault("n2>n1", **effect)])
        assert wait_for_links(nodes, lambda: LINKS, remaining, timeout_s=0) == ""


def test_a_link_is_not_awaited_until_both_ends_know_each_other() -> None:
    assert check_links(snapshots({"reachable": False}, peers={}), LINKS[:1], 0) == ""


@pytest.mark.parametrize(
    "ignored",
    [snapshots(None), snapshots({"reachable": False}, blocked="force-removal")],
    ids=["not a member", "blocked"],
)
def test_an_ignored_link_does_not_end_the_check(ignored: dict[str, NodeSnapshot]) -> None:
    assert check_links(ignored, [("n1", "n2"), ("n1", "n3")], 0) == "n3 is not responding"


@pytest.mark.parametrize(("unanswered_ms", "reason"), [(1999, ""), (2001, "n1 cannot reach n2")])
def test_a_wait_distrusts_only_the_probes_that_were_sent_before_it_began(
    monkeypatch: pytest.MonkeyPatch, unanswered_ms: int, reason: str
) -> None:
    monkeypatch.setattr(link_recovery, "time", Mock(monotonic=iter((100.0, 102.0)).__next__))
    nodes = Mock(names=("n1", "n2"))
    query = nodes.connections.query_status
    query.return_value = snapshots({"reachable": True, "unanswered_ms": unanswered_ms})
    assert wait_for_links(nodes, lambda: LINKS, timeout_s=0) == reason
    assert query.call_args.kwargs == {"timeout_s": RESPONSE_TIMEOUT_S}
