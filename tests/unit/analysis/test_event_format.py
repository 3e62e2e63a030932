"""Tests for formatting events as sentences and grouping related events."""

import re
from collections.abc import Iterator

import pytest

from kvctl.analysis.event_format import GROUP_GAP_MAX_MS, describe_events, group_events
from kvctl.engine.event_parsing import UnknownEvent
from kvctl_node.protocol.events import NodeEvent
from tests.support.events import typed_event
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS

TWELVE_NODES = [f"n{number}" for number in range(1, 13)]


def make_event(node: str, kind: str, at_s: float = 0.0, **fields: object) -> NodeEvent:
    return typed_event(BEGAN_MS + round(at_s * 1000), node, 1, 1, kind, fields)


def outage_events(*killed: str, at_s: float = 0.0) -> Iterator[NodeEvent]:
    """Yield the events of a twelve-node cluster, in realistic order, after nodes are killed."""
    others = [name for name in TWELVE_NODES if name not in killed]
    for node in others:
        for victim in killed:
            yield make_event(
                node, "peer_unreachable", at_s, peer=victim, reason="connection closed"
            )
            yield make_event(
                node, "member_suspected", at_s, member=victim, because="no direct contact"
            )
    for victim in killed:
        for node in others:
            yield make_event(node, "member_down", at_s + 4, member=victim)


def sentences(*events: NodeEvent) -> list[str]:
    return [describe_events(run) for run in group_events(events)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("counts", "expected"),
    [
        ([{"count": 3, "writes": 3}], "stored 3 hints for n3 (3 pending)"),
        ([{"count": 0, "writes": 1}], "added 1 write to existing hints for n3 (3 pending)"),
        (
            [{"count": 3, "writes": 4}, {"count": 0, "writes": 9}],
            "stored 3 hints for n3, covering 13 writes (3 pending)",
        ),
        ([{"count": 4}, {"count": 0, "writes": 9}], "stored 13 writes for n3 as hints (3 pending)"),
    ],
)
def test_stored_hints_are_told_apart_from_the_writes_that_share_them(counts, expected) -> None:
    events = [make_event("n1", "hint_stored", target="n3", queued=3, **item) for item in counts]
    assert describe_events(events) == f"n1 {expected}"


def test_unrecognized_event_falls_back_to_kind_and_fields() -> None:
    assert describe_events([make_event("n1", "disk_sang", song="la")]) == "n1: disk_sang  song=la"
    misfit = UnknownEvent("member_down", {"name": "n2"}, node="n1")
    assert describe_events([misfit]) == "n1: member_down  name=n2"


def test_control_characters_are_escaped() -> None:
    assert "\x1b" not in describe_events([make_event("n1", "sibling_created", key="a\x1b[2J")])


def test_related_events_are_grouped_into_one_sentence() -> None:
    events = [
        make_event("n1", "sibling_created", key="a"),
        make_event("n2", "sibling_created", key="a"),
        make_event("n1", "sibling_created", key="b"),
        make_event("n1", "hint_stored", target="n3", count=1, queued=1),
        make_event("n2", "hint_stored", target="n4", count=1, queued=5),
        make_event("n1", "hint_stored", target="n3", count=1, queued=9),
        make_event("n1", "hint_stored", target="n4", count=1, queued=1),
        make_event("n1", "member_left", member="n5"),
        make_event("n2", "member_left", member="n5"),
    ]
    assert sentences(*events) == [
        "n1 has siblings for b and 1 other key",
        "n1 stored 2 hints for n3 (9 pending)",
        "n1,n2 stored 2 hints for n4 (6 pending)",
        "n2 learned that n5 left the cluster  (also n1)",
    ]


def test_count_of_one_uses_the_singular() -> None:
    for count, phrase in ((1, "1 key"), (2, "2 keys")):
        sentence = describe_events([make_event("n1", "keys_repaired", count=count, peer="n2")])
        assert sentence == f"n1 repaired {phrase} with n2"
    delivery = make_event("n1", "hint_delivered", target="1 keys", count=1, queued=1)
    assert describe_events([delivery]) == "n1 delivered 1 hint to 1 keys (1 pending)"


@pytest.mark.parametrize(
    ("event", "sentence"),
    [
        (
            make_event("n3", "read_repaired", key="cart", nodes=["n3"]),
            "n3 started a read repair of cart on n3",
        ),
        (
            make_event("n1", "hint_dropped", count=1, target="n3", reason="damaged"),
            "n1 dropped 1 hint for n3: the local record is corrupt",
        ),
        (
            make_event("n1", "hint_dropped", count=2, target="n3", reason="a future reason"),
            "n1 dropped 2 hints for n3: a future reason",
        ),
        (
            make_event("n1", "fault_set", fault="f3", fault_kind="clock", skew_ms=-30_000),
            "n1 applied fault f3 to its clock: 30s behind",
        ),
        (
            make_event("n1", "rebuild_started", partitions=0, reason="new disk"),
            "n1 checked for ranges to rebuild (new disk) and found none",
        ),
    ],
)
def test_edge_cases_read_naturally(event: NodeEvent, sentence: str) -> None:
    assert describe_events([event]) == sentence


def test_long_list_is_truncated() -> None:
    links = [f"n1>n{number}" for number in range(2, 12)]
    sentence = describe_events(
        [make_event("n1", "fault_set", fault="f", fault_kind="drop", links=links)]
    )
    assert sentence.endswith("n1>n2, n1>n3, n1>n4, n1>n5, n1>n6, n1>n7 and 4 more")


def headlines(*events: NodeEvent) -> list[str]:
    """Return the events' sentences without reasons or reporting nodes."""
    return [re.split(":|  ", sentence)[0] for sentence in sentences(*events)]


def test_two_kills_in_a_twelve_node_cluster_produce_two_lines() -> None:
    assert sentences(*outage_events("n3", "n7")) == [
        "n3 is down: connection closed  (reported by n1,n2,n4..n6,n8..n12)",
        "n7 is down: connection closed  (reported by n1,n2,n4..n6,n8..n12)",
    ]


def test_recovery_and_next_outage_get_separate_lines() -> None:
    recovery = [
        make_event(node, "member_alive", 9, member="n3") for node in TWELVE_NODES if node != "n3"
    ]
    second_outage = list(outage_events("n3", at_s=9.5))
    lines = headlines(*outage_events("n3"), *recovery, *second_outage)
    assert lines == ["n3 is down", "n3 is up", "n3 is down"]


def test_each_outage_has_its_own_hint_totals() -> None:
    events = [
        *outage_events("n3"),
        make_event("n1", "hint_stored", 4, target="n3", count=20, queued=20),
        make_event("n1", "member_alive", 5, member="n3"),
        make_event("n2", "hint_stored", 5, target="n3", count=9, queued=9),
        make_event("n1", "hint_delivered", 6, target="n3", count=20, queued=0),
        make_event("n2", "hint_delivered", 6, target="n3", count=9, queued=0),
    ]
    assert headlines(*events, *events) == 2 * [
        "n3 is down",
        "n1,n2 stored 29 hints for n3 (29 pending)",
        "n1 marked n3 up",
        "n1,n2 delivered 29 hints to n3 (0 pending)",
    ]


def test_late_suspicion_is_grouped_with_the_previous_outage() -> None:
    events = [
        *outage_events("n3"),
        make_event("n1", "member_refuted", 9, member="n3"),
        make_event(
            "n2", "member_suspected", 9, member="n3", because="no other fresh observer is left"
        ),
        make_event("n2", "member_alive", 9.1, member="n3"),
    ]
    assert headlines(*events) == ["n3 is down", "n3 is up"]


def test_single_suspicion_names_the_reporting_node() -> None:
    event = make_event("n1", "member_suspected", member="n2", because="no direct contact")
    assert sentences(event) == ["n1 marked n2 suspect: no direct contact"]


def test_events_far_apart_in_time_are_not_grouped() -> None:
    late_s = (GROUP_GAP_MAX_MS + 1) / 1000
    first, second = (
        make_event("n1", "map_learned", epoch=3),
        make_event("n2", "map_learned", late_s, epoch=3),
    )
    assert len(group_events([first, second])) == 2


@pytest.mark.parametrize(
    ("stalls", "expected"),
    [
        ([{"stalled_ms": 2000}, {"stalled_ms": 3000}], "n1 was stalled 2 times, for up to 3s"),
        (
            [{"stalled_ms": 3000, "commit_ms": 2000}],
            "n1 has a slow disk: commits take 2s  (1 stall)",
        ),
    ],
)
def test_stalls_are_counted_and_blamed_on_a_slow_disk(
    stalls: list[dict[str, int]], expected: str
) -> None:
    assert sentences(*(make_event("n1", "was_stalled", **stall) for stall in stalls)) == [expected]
