"""Formatting events as sentences and grouping related events."""

from __future__ import annotations

import re
from collections.abc import Iterator
from string import Formatter

import pytest

from kvctl.analysis.event_format import GROUP_GAP_MAX_MS, describe_events, group_events
from kvctl_node.protocol.events import EVENT_KINDS, NodeEvent
from tests.unit.analysis.model.scripted_cluster import BEGAN_MS
from tests.unit.node.protocol.test_event_kinds import recorded_events

TWELVE = [f"n{number}" for number in range(1, 13)]


def told(node: str, kind: str, at_s: float = 0.0, **fields: object) -> NodeEvent:
    return NodeEvent(BEGAN_MS + round(at_s * 1000), node, 1, 1, kind, fields)


def absence(*killed: str, at_s: float = 0.0) -> Iterator[NodeEvent]:
    """Yield the events of a twelve-node cluster, in realistic order, after nodes are killed."""
    others = [name for name in TWELVE if name not in killed]
    for node in others:
        for victim in killed:
            yield told(node, "peer_unreachable", at_s, peer=victim, reason="connection closed")
            yield told(node, "member_suspected", at_s, member=victim, because="no direct contact")
    for victim in killed:
        for node in others:
            yield told(node, "member_down", at_s + 4, member=victim)


def sentences(*events: NodeEvent) -> list[str]:
    return [describe_events(run) for run in group_events(events)]


@pytest.mark.slow
def test_every_kind_has_words_that_use_only_what_nodes_tell() -> None:
    fields = recorded_events()
    for kind, template in EVENT_KINDS.items():
        used = {name for _, name, _, _ in Formatter().parse(template) if name} - {"generation"}
        assert used <= fields[kind] or "*" in fields[kind], kind


def test_an_event_of_another_release_is_told_by_its_kind_and_fields() -> None:
    assert describe_events([told("n1", "disk_sang", song="la")]) == "n1: disk_sang  song=la"
    assert describe_events([told("n1", "member_down", name="n2")]) == "n1: member_down  name=n2"


def test_a_sentence_drives_no_terminal() -> None:
    assert "\x1b" not in describe_events([told("n1", "sibling_created", key="a\x1b[2J")])


def test_events_that_tell_of_one_thing_share_a_sentence() -> None:
    events = [
        told("n1", "sibling_created", key="a"),
        told("n2", "sibling_created", key="a"),
        told("n1", "sibling_created", key="b"),
        told("n1", "hint_stored", target="n3", count=1, queued=1),
        told("n2", "hint_stored", target="n4", count=1, queued=5),
        told("n1", "hint_stored", target="n3", count=1, queued=9),
        told("n1", "hint_stored", target="n4", count=1, queued=1),
        told("n1", "fault_set", fault="f1", fault_kind="drop", links=["n1>n2"]),
        told("n2", "fault_set", fault="f1", fault_kind="drop", links=["n1>n2"]),
    ]
    assert sentences(*events) == [
        "n1 has siblings for b and 1 other key",
        "n1 stored 1 hint for n3 (9 pending)  (2 events)",
        "n1 stored 1 hint for n4 (1 pending)  (also n2)",
        "n2 applied a fault (drop) to n1>n2  (also n1)",
    ]


def test_one_thing_is_told_in_the_singular() -> None:
    for count, phrase in ((1, "1 key"), (2, "2 keys")):
        sentence = describe_events([told("n1", "keys_repaired", count=count, peer="n2")])
        assert sentence == f"n1 repaired {phrase} with n2"
    delivery = told("n1", "hint_delivered", target="1 keys", count=1, queued=1)
    assert describe_events([delivery]) == "n1 delivered 1 hint to 1 keys (1 pending)"


@pytest.mark.parametrize(
    ("event", "sentence"),
    [
        (
            told("n3", "read_repaired", key="cart", nodes=["n3"]),
            "n3 started a read repair of cart on n3",
        ),
        (
            told("n1", "hint_dropped", count=1, target="n3", reason="damaged"),
            "n1 dropped 1 hint for n3: the local record is corrupt",
        ),
        (
            told("n1", "hint_dropped", count=2, target="n3", reason="a future reason"),
            "n1 dropped 2 hints for n3: a future reason",
        ),
        (
            told("n1", "rebuild_started", partitions=0, reason="new disk"),
            "n1 checked for ranges to rebuild (new disk) and found none",
        ),
    ],
)
def test_edge_cases_read_naturally(event: NodeEvent, sentence: str) -> None:
    assert describe_events([event]) == sentence


def test_a_long_list_is_told_by_its_beginning() -> None:
    links = [f"n1>n{number}" for number in range(2, 12)]
    sentence = describe_events([told("n1", "fault_set", fault="f", fault_kind="drop", links=links)])
    assert sentence.endswith("n1>n2, n1>n3, n1>n4, n1>n5, n1>n6, n1>n7 and 4 more")


def briefly(*events: NodeEvent) -> list[str]:
    """Return the events' sentences without reasons or reporting nodes."""
    return [re.split(":|  ", sentence)[0] for sentence in sentences(*events)]


def test_two_kills_among_twelve_nodes_are_two_lines() -> None:
    assert sentences(*absence("n3", "n7")) == [
        "n3 is down: connection closed  (reported by n1,n2,n4..n6,n8..n12)",
        "n7 is down: connection closed  (reported by n1,n2,n4..n6,n8..n12)",
    ]


def test_the_return_is_another_line_and_so_is_the_next_absence() -> None:
    recovery = [told(node, "member_alive", 9, member="n3") for node in TWELVE if node != "n3"]
    second_outage = list(absence("n3", at_s=9.5))
    lines = briefly(*absence("n3"), *recovery, *second_outage)
    assert lines == ["n3 is down", "n3 is up", "n3 is down"]


def test_who_still_misses_a_node_while_others_hear_of_it_tells_of_the_old_absence() -> None:
    events = [
        *absence("n3"),
        told("n1", "member_refuted", 9, member="n3"),
        told("n2", "member_suspected", 9, member="n3", because="no other fresh observer is left"),
        told("n2", "member_alive", 9.1, member="n3"),
    ]
    assert briefly(*events) == ["n3 is down", "n3 is up"]


def test_a_single_suspicion_is_told_by_who_has_it() -> None:
    event = told("n1", "member_suspected", member="n2", because="no direct contact")
    assert sentences(event) == ["n1 marked n2 suspect: no direct contact"]


def test_the_same_much_later_is_news() -> None:
    late_s = (GROUP_GAP_MAX_MS + 1) / 1000
    first, second = told("n1", "map_learned", epoch=3), told("n2", "map_learned", late_s, epoch=3)
    assert len(group_events([first, second])) == 2
