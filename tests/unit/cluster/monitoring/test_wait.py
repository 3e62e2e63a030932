"""Tests for `kvctl wait` conditions and `kvctl repair` progress, using scripted nodes."""

from collections.abc import Iterable, Mapping
from itertools import combinations
from typing import Any

import msgspec
import pytest

from kvctl.cluster import repair_sessions
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.monitoring.admin_connections import Snapshots
from kvctl.cluster.monitoring.wait import Unmet, parse_condition
from kvctl.cluster.repair_sessions import compare, cross_dc_pairs, repair, repair_dc
from kvctl.errors import ClusterUnreachableError, WaitTimeoutError
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import AdminCommand

NAMES = ("n1", "n2", "n3")
Script = dict[str, dict[str, Any]]


class ScriptedNodes:
    """A fake `AdminClient` with responses by command and node. Omitted nodes do not respond."""

    def __init__(self, **answers: Any) -> None:
        self.names: tuple[str, ...] = NAMES
        self.dcs: dict[str, str] = {}
        self.answers = answers
        self.requests: list[tuple[str, Mapping[str, Any]]] = []
        self.connections = self

    def query(
        self, arguments: Mapping[str, Any], command: AdminCommand[Any, Any]
    ) -> dict[str, Any]:
        plain = msgspec.json.decode(msgspec.json.encode(arguments))
        self.requests.append((command.name, plain))
        responses = self._scripted_responses(command.name, arguments)
        return {name: command.read_answer(response) for name, response in responses.items()}

    broadcast = AdminClient.broadcast

    def query_one(self, node: str, command: AdminCommand[Any, Any], arguments: Any) -> Any:
        return self.query({node: arguments}, command)[node]

    def _scripted_responses(self, command: str, names: Iterable[str]) -> Script:
        answers = self.answers[command]
        if callable(answers):
            answers = answers()
        return {name: answers[name] for name in names if name in answers}

    def query_status(self, names: Iterable[str], *, timeout_s: float) -> Snapshots:
        return msgspec.convert(self._scripted_responses("status", names), Snapshots)

    def unresponsive(self, answers: Iterable[str]) -> tuple[str, ...]:
        return tuple(name for name in self.names if name not in set(answers))


def topologies(**changed: Any) -> Script:
    """Return responses with the same stable topology, with `changed` applied to n2."""
    same = {"epoch": 1, "phase": "stable", "pending": False, "uuid": "d", "members": {}}
    return {name: {**same, **(changed if name == "n2" else {})} for name in NAMES}


def check(text: str, **answers: Any) -> Unmet | None:
    return parse_condition(text, NAMES)(ScriptedNodes(**answers))  # type: ignore[arg-type]


def unmet_reason(text: str, **answers: Any) -> str:
    unmet = check(text, **answers)
    return unmet.reason if unmet else ""


def hints(**counts: int) -> Script:
    """Return hint queues. For example, `n1=3` gives n1 three hints for n2."""
    queues = {name: [{"target": "n2", "count": count}] for name, count in counts.items() if count}
    return {name: {"queues": queues.get(name, []), "dropped": 0} for name in NAMES}


def views(**different: dict[str, str]) -> Script:
    """Return liveness views that are all up, except for overrides such as `n1={"n3": "down"}`."""
    return {
        name: {member: {"state": different.get(name, {}).get(member, "up")} for member in NAMES}
        for name in NAMES
    }


def roots(root: str | None = "aa", **different: str | None) -> Script:
    """Return equal Merkle roots, except for overrides: `n1="bb"` sets n1's root for n2."""
    return {
        name: {
            "roots": {
                peer: different.get(name, root) if peer == "n2" or name == "n2" else root
                for peer in NAMES
                if peer != name
            },
            "rebuilding": "",
        }
        for name in NAMES
    }


def reachable(*cut: tuple[str, str]) -> Script:
    return {
        name: {"peers": {peer: {"reachable": (name, peer) not in cut} for peer in NAMES}}
        for name in NAMES
    }


def without(script: Script, *silent: str) -> Script:
    return {name: response for name, response in script.items() if name not in silent}


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (reachable(), ""),
        (reachable(("n3", "n1")), "n3 cannot reach n1"),
        (without(reachable(), "n2"), "n2 is not responding"),
        (without(reachable(), "n2", "n3"), "n2, n3 are not responding"),
    ],
)
def test_ready_requires_every_node_to_reach_every_other(status: Script, expected: str) -> None:
    assert unmet_reason("ready", status=status) == expected


@pytest.mark.parametrize(
    ("text", "answers", "expected"),
    [
        ("hints=0", hints(), ""),
        ("hints = 0", hints(n1=3), "n1 has 3 hints for n2"),
        ("hints=0", without(hints(), "n3"), "n3 is not responding"),
    ],
)
def test_hints_are_counted_over_all_nodes(text: str, answers: Script, expected: str) -> None:
    assert unmet_reason(text, hints=answers) == expected


def cuts(*links: tuple[str, str], **more: Any) -> Script:
    """Return responses in which every node reports a fault that cuts `links`."""
    fault = {"id": "f1", "kind": "link", "links": links, "drop": True} | more
    return {name: {"faults": [fault] if links else []} for name in NAMES}


@pytest.mark.parametrize(
    ("faults", "status", "expected"),
    [
        (cuts(), reachable(), ""),
        (cuts(("n1", "n2")), reachable(), "n1 has not detected that n2 is unreachable"),
        (cuts(("n1", "n2")), reachable(("n1", "n2")), "n2 has not detected that n1 is unreachable"),
        (cuts(("n1", "n2")), reachable(("n1", "n2"), ("n2", "n1")), ""),
        (cuts(("n1", "n2"), drop=False, loss=1.0, messages="put"), reachable(), ""),
        (
            without(cuts(), "n3"),
            without(reachable(("n1", "n3")), "n3"),
            "n2 has not detected that n3 is unreachable",
        ),
        ({}, {}, "no nodes are responding"),
    ],
)
def test_noticed_requires_every_affected_node_to_detect_the_fault(
    faults: Script, status: Script, expected: str
) -> None:
    assert unmet_reason("noticed", faults=faults, status=status) == expected


@pytest.mark.parametrize(
    ("answers", "expected"),
    [
        (views(n1={"n3": "down"}, n2={"n3": "down"}), ""),
        (views(n1={"n3": "down"}, n2={"n3": "suspect"}), "n2 sees n3 as suspect"),
        (without(views(n1={"n3": "down"}), "n2"), ""),
        (without(views(), "n1", "n2"), "no other nodes are responding"),
    ],
)
def test_seen_checks_every_live_node_except_the_subject(answers: Script, expected: str) -> None:
    assert unmet_reason("seen n3=down", gossip=answers) == expected


def test_seen_left_accepts_a_node_that_is_no_longer_a_member() -> None:
    left = {name: {"n9": views(n1={"n3": "left"})["n1"]["n3"]} for name in NAMES}
    assert unmet_reason("seen n9=left", gossip=left) == ""
    with pytest.raises(InvalidRequestError, match="unknown node 'n8'"):
        unmet_reason("seen n8=left", gossip=left)


@pytest.mark.parametrize(
    ("text", "state", "expected"),
    [
        ("seen n2=suspect", "down", "n2 has already gone from suspect to down"),
        ("seen n2=suspect", "up", "increase --timeout"),
        ("seen n2=up", "down", "increase --timeout"),
        ("converged", "up", "run `kvctl up`"),
    ],
)
def test_timeout_hint_suggests_more_time_only_if_waiting_can_help(
    text: str, state: str, expected: str
) -> None:
    unmet = check(text, gossip=views(n1={"n2": state}), changes=topologies(removed=True))
    assert str(unmet.hint).startswith(expected)


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ({}, ""),
        ({"changes": topologies(pending=True)}, "a membership change is in progress"),
        ({"changes": topologies(removed=True)}, "n2 left the cluster without being stopped"),
        ({"changes": topologies(clean=False)}, "n2 may still hold data for other nodes"),
        ({"hints": hints(n2=1)}, "n2 has 1 hint for n2"),
        ({"gossip": views(n1={"n3": "suspect"})}, "n1 sees n3 as suspect but n2 sees it as up"),
        ({"gossip": without(views(), "n1")}, "n1 is not responding"),
        ({"merkle_roots": roots(n1="bb")}, "n1 and n2 are out of sync"),
        ({"merkle_roots": roots(n1=None)}, "n1 is still building its Merkle tree"),
        ({"merkle_roots": roots(None)}, "n1 is still building its Merkle tree"),
        (
            {"merkle_roots": {**roots(), "n3": {"roots": {}, "rebuilding": "a new disk"}}},
            "n3 is rebuilding: a new disk",
        ),
    ],
    ids=str,
)
def test_converged_requires_stable_topology_no_hints_and_matching_state(
    changed: dict[str, Script], expected: str
) -> None:
    quiet = {"hints": hints(), "gossip": views(), "merkle_roots": roots(), "changes": topologies()}
    responses = {**quiet, **changed}
    assert unmet_reason("converged", **responses) == expected


@pytest.mark.parametrize(("node", "peer"), [*combinations(NAMES, 2)])
def test_converged_compares_every_pair_of_nodes(node: str, peer: str) -> None:
    differing = roots()
    differing[node]["roots"][peer] = "bb"
    quiet = {"hints": hints(), "gossip": views(), "changes": topologies()}
    reason = unmet_reason("converged", merkle_roots=differing, **quiet)
    assert reason == f"{node} and {peer} are out of sync"


@pytest.mark.parametrize("text", ["", "red", "hints", "hints=x", "seen", "seen n3", "seen n9=up"])
def test_unknown_condition_is_rejected(text: str) -> None:
    with pytest.raises(InvalidRequestError) as caught:
        parse_condition(text, NAMES)
    assert caught.value.hint


# ------------------------------------------------------------------ anti-entropy repair


def row(a: str, b: str, session: int, state: str, **more: Any) -> dict[str, Any]:
    return {
        **dict.fromkeys(("partitions", "keys_differing", "bytes"), 1),
        **{"a": a, "b": b, "session": session, "state": state, "level": "", "reason": ""},
        "finished": state in ("equal", "repaired", "interrupted"),
        **more,
    }


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(repair_sessions, "_POLL_INTERVAL_S", 0)


def test_full_repair_starts_each_pair_once_and_follows_it_to_completion() -> None:
    polls = iter(
        [
            {
                "n1": {"pairs": [row("n1", "n2", 1, "comparing"), row("n1", "n3", 2, "equal")]},
                "n2": {"pairs": [row("n2", "n3", 3, "repaired")]},
            },
            {"n1": {"pairs": [row("n1", "n2", 1, "repaired")]}},
        ]
    )
    nodes = ScriptedNodes(
        repair={"n1": {"sessions": {"n2": 1, "n3": 2}}, "n2": {"sessions": {"n3": 3}}},
        repair_status=lambda: next(polls),
    )
    updates = list(repair(nodes, [], timeout_s=5))  # type: ignore[arg-type]
    assert nodes.requests[0] == ("repair", {"n1": {"peers": ["n2", "n3"]}, "n2": {"peers": ["n3"]}})
    assert [[pair.state for pair in update.values()] for update in updates] == [
        ["comparing", "equal", "repaired"],
        ["repaired", "equal", "repaired"],
    ]
    assert nodes.requests[2] == ("repair_status", {"n1": {"sessions": [1]}})


def test_pairs_of_an_unresponsive_node_are_reported_as_interrupted() -> None:
    nodes = ScriptedNodes(
        repair={"n2": {"sessions": {"n3": 3}}},
        repair_status={"n2": {"pairs": [row("n2", "n3", 3, "equal")]}},
    )
    *_, last = repair(nodes, [], timeout_s=5)  # type: ignore[arg-type]
    assert {pair: progress.state for pair, progress in last.items()} == {
        ("n1", "n2"): "interrupted",
        ("n1", "n3"): "interrupted",
        ("n2", "n3"): "equal",
    }
    with pytest.raises(ClusterUnreachableError):
        list(repair(ScriptedNodes(repair={}), [], timeout_s=5))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("status", "reason"),
    [({}, "n1 is not responding"), ({"n1": {"pairs": []}}, "n1 was restarted")],
)
def test_node_failure_interrupts_its_exchange(status: Script, reason: str) -> None:
    nodes = ScriptedNodes(merkle={"n1": {"session": 7}}, repair_status=status)
    *_, last = compare(nodes, "n1", "n2", 4, timeout_s=5)  # type: ignore[arg-type]
    assert nodes.requests[0] == ("merkle", {"n1": {"peer": "n2", "partition": 4}})
    assert [(progress.state, progress.reason) for progress in last.values()] == [
        ("interrupted", reason)
    ]


def test_exchange_timeout_names_the_pair() -> None:
    nodes = ScriptedNodes(
        merkle={"n1": {"session": 7}},
        repair_status={"n1": {"pairs": [row("n1", "n2", 7, "comparing")]}},
    )
    with pytest.raises(WaitTimeoutError, match="n1-n2"):
        list(compare(nodes, "n1", "n2", None, timeout_s=0.01))  # type: ignore[arg-type]


def test_pairs_without_shared_ranges_are_omitted() -> None:
    nodes = ScriptedNodes(
        merkle={"n1": {"session": 7}},
        repair_status={"n1": {"pairs": [row("n1", "n2", 7, "equal", partitions=0)]}},
    )
    *_, last = compare(nodes, "n1", "n2", None, timeout_s=5)  # type: ignore[arg-type]
    assert last == {}


ROWS = [("n1", "n2", "n4"), ("n2", "n3", "n5"), ("n1", "n3", "n4"), ("n2", "n1", "n5")]
DCS = dict(zip(("n1", "n2", "n3", "n4", "n5"), "aaabb", strict=True))


def test_cross_dc_pairs_cover_each_range_exactly_once() -> None:
    pairs = cross_dc_pairs(ROWS, DCS, "b")
    flat_pairs = [(near, far) for near, peers in pairs.items() for far in peers]
    assert all(
        sum({source, target} <= set(row) for source, target in flat_pairs) == 1 for row in ROWS
    )
    assert len(flat_pairs) == 2


def test_dc_repair_runs_across_data_centers_first_and_then_locally() -> None:
    nodes = ScriptedNodes(
        repair=lambda: {"n4": {"sessions": {}}, "n5": {"sessions": {}}},
        repair_status={},
    )
    nodes.names, nodes.dcs = tuple(DCS), DCS
    list(repair_dc(nodes, "b", ROWS, timeout_s=5))  # type: ignore[arg-type]
    across, within = (requests for command, requests in nodes.requests if command == "repair")
    assert {peer for request in across.values() for peer in request["peers"]} <= {"n1", "n2", "n3"}
    assert within == {"n4": {"peers": ["n5"]}}


@pytest.mark.parametrize("condition", ["converged", "hints=0"])
@pytest.mark.parametrize("is_held", [True, False])
def test_timeout_names_a_hold_on_pending_hints(condition: str, is_held: bool) -> None:
    queues = hints(n1=3, n3=1)
    queues["n3"]["queues"][0]["held"] = is_held
    reason, hint, _ = check(condition, changes=topologies(), hints=queues)
    assert ("hints hold" in reason) == is_held
    assert ("hints release" in str(hint)) == is_held
