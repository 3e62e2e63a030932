"""Tests of what `status`, `gossip` and `where` say about late nodes."""

from collections.abc import Collection
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kvctl.cli.context import Invocation
from kvctl.demos.command_executor import CommandResult, run_on_engine
from kvctl.engine.capabilities import Capability
from kvctl.extensions.lab.engine.cluster import LabEngine
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings
from kvctl_node.protocol.status import PeerSnapshot

PROMPT = PeerSnapshot(reachable=True, round_trip_ms=1, pace="prompt")
LATE = PeerSnapshot(reachable=True, round_trip_ms=1000, pace="late")
TOO_LATE = PeerSnapshot(reachable=True, round_trip_ms=30_000, pace="too late")
N2_IS_LATE = "n2 is late: n1, n3, n4, n5 measure a round trip of 1s"


def cluster(*settings: str) -> LabEngine:
    return LabEngine(Run(parse_settings(["partitions=16", "nodes=5", *settings]), ()))


def measuring(engine: LabEngine, *, silent: Collection[str] = (), **peers: PeerSnapshot) -> None:
    """Make every node report these measurements of its peers, and the `silent` ones nothing."""
    status, views = engine.status(timeout_s=1), engine.gossip()
    nodes = []
    for node in status.nodes:
        seen = {name: peers.get(name, PROMPT) for name in engine.config.names if name != node.id}
        if node.id in silent:
            nodes.append(replace(node, state="unresponsive", snapshot=None))
        else:
            nodes.append(replace(node, snapshot=replace(node.snapshot, peers=seen)))
        for name in seen.keys() & peers.keys():
            views[node.id][name] = replace(
                views[node.id][name],
                pace=seen[name].pace.removeprefix("prompt"),
                round_trip_ms=seen[name].round_trip_ms,
            )
    report = replace(status, nodes=tuple(nodes))

    def check_health(*, timeout_s: float) -> object:
        assert timeout_s > 0
        return report

    engine.status = check_health
    engine.gossip = lambda **_: {name: row for name, row in views.items() if name not in silent}


def kvctl(engine: LabEngine, *words: str) -> CommandResult:
    result = run_on_engine(engine, words, b"")
    assert result.code == 0, result.stderr
    return result


def nodes_of(engine: LabEngine, key: str) -> list[str]:
    place = engine.ring(timeout_s=1).locate(key.encode(), ())
    return [*place.primaries, *place.fallbacks]


def test_status_marks_a_late_node_only_for_a_human_reader() -> None:
    measuring(engine := cluster(), n2=LATE)
    table = kvctl(engine, "status")
    assert [row.split()[0] for row in table.stdout.splitlines() if b"up (late)" in row] == [b"n2"]
    assert table.stdout.count(b"(") == 1
    assert N2_IS_LATE in table.stderr
    rows = kvctl(engine, "status", "-o", "plain").stdout.splitlines()
    assert [row.split(b"\t")[1] for row in rows] == [b"up"] * 5


@pytest.mark.parametrize("command", ["status", "gossip"])
def test_a_majority_of_late_nodes_shares_a_note(command: str) -> None:
    measuring(engine := cluster(), n1=LATE, n2=LATE, n3=LATE)
    assert "3 of 5 nodes are late" in kvctl(engine, command).stderr


def test_gossip_shows_the_round_trip_of_a_late_peer_and_blames_the_node() -> None:
    measuring(engine := cluster(), n2=TOO_LATE)
    assert kvctl(engine, "gossip").stdout.count(b"up (late 30s)") == 4
    measuring(engine := cluster(), n2=LATE)
    assert kvctl(engine, "gossip").stderr == f"{N2_IS_LATE}\n"
    plain = kvctl(engine, "gossip", "-o", "plain")
    assert plain.stdout.splitlines()[0] == b"n1\tup\tup (late 1s)\tup\tup\tup"
    assert plain.stderr == ""


def test_a_heartbeat_counter_is_followed_by_any_state_other_than_up_and_prompt() -> None:
    engine = cluster()
    up = replace(engine.gossip()["n1"]["n2"], heartbeat=7, via="", age_ms=4000)
    late = replace(up, pace="late", round_trip_ms=1000)
    row = {
        "n1": up,
        "n2": late,
        "n3": replace(late, via="n2"),
        "n4": replace(late, state="suspect"),
        "n5": replace(late, pace=""),
    }
    engine.gossip = lambda **_: {"n1": row}

    def cells(*options: str) -> list[str]:
        return kvctl(engine, "gossip", "-o", "plain", *options).stdout.decode().strip().split("\t")

    assert cells("--heartbeats")[1:] == [
        "7",
        "7 (late 1s)",
        "7 via n2 (late 1s)",
        "7 (suspect)",
        "7",
    ]
    assert cells()[1:] == ["up", "up (late 1s)", "up (late 1s)", "suspect 4s", "up"]


@pytest.mark.parametrize("words", [("gossip",), ("where", "k")])
def test_a_prompt_cluster_gets_no_note_and_no_health_check(words: tuple[str, ...]) -> None:
    engine = cluster()
    engine.status = Mock(side_effect=AssertionError)
    assert kvctl(engine, *words).stderr == ""


def test_where_suggests_fallback_nodes_only_for_a_replica_that_does_not_respond() -> None:
    engine = cluster()
    slow, absent, *_ = nodes_of(engine, "k")
    measuring(engine, silent=(absent,), **{slow: TOO_LATE})
    [note] = kvctl(engine, "where", "k").stderr.splitlines()
    assert f"--without {absent}`" in note


@pytest.mark.parametrize(("state", "is_late"), [({}, False), ({"n2": LATE}, True)])
def test_gossip_explains_lateness_only_where_it_applies(
    monkeypatch: pytest.MonkeyPatch, state: dict[str, PeerSnapshot], is_late: bool
) -> None:
    measuring(engine := cluster(), **state)
    engine.capabilities |= {Capability.BUILTIN}
    monkeypatch.setattr(Invocation, "builtin", Mock())
    monkeypatch.setattr("kvctl.cli.commands.gossip.read_suspicion_events", Mock(return_value={}))
    assert (N2_IS_LATE in kvctl(engine, "gossip", "--explain").stderr) == is_late
