"""Tests of the evidence that it takes to call an acknowledged write lost."""

from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from kvctl.analysis.keys.key_history import extract_writes
from kvctl.analysis.keys.logged_writes import LoggedWrites
from kvctl.analysis.keys.lost_writes import (
    KEYS_CHECKED_MAX,
    DataLosses,
    describe_loss,
    find_lost_writes,
)
from kvctl.engine.key_copies import KeyCopies, Reading
from kvctl.engine.operator_events import OPERATOR
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import Sibling, StoredObject, encode_object
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.inspect_messages import CopyAnswer
from tests.support.events import typed_event

CONFIG = ClusterConfig(nodes=(NodeSpec("n1"), NodeSpec("n2"), NodeSpec("n3")))
EMPTY = Reading("up", CopyAnswer())


def event(at_ms: int, node: str, kind: str, seq: int = 1, **fields: Any) -> NodeEvent:
    return typed_event(at_ms, node, 1, seq, kind, fields)


def write(at_ms: int = 10, counter: int = 1, **overrides: Any) -> NodeEvent:
    clock = {"dot": ["n1", counter], "version": [["n1", counter]], "actors": {"n1#1": counter}}
    fields = {"key": "k", "op": "put", "how": "context", "acked": ["n1"], **clock}
    return event(at_ms, "n1", "key_written", **fields | overrides)


def wipe(node: str, at_ms: int = 50) -> NodeEvent:
    return event(at_ms, OPERATOR, "operator_wiped", member=node)


def nowhere(key: str, n3: Reading = EMPTY) -> KeyCopies:
    return KeyCopies(CONFIG, key.encode(), {"n1": EMPTY, "n2": EMPTY, "n3": n3}, 0)


def lost_counters(writes: list[NodeEvent], *others: NodeEvent) -> list[int]:
    found = find_lost_writes(DataLosses(others).endangered(writes), nowhere)
    return [item.write.dot[1] for item in found.writes]


@pytest.mark.parametrize(
    ("loss", "expected"),
    [
        (wipe("n1"), [1]),
        (wipe("n1", at_ms=5), []),
        (wipe("n2"), []),
        (event(50, OPERATOR, "operator_removed", member="n1"), [1]),
        (event(50, "n1", "rebuild_started", partitions=1), [1]),
        (event(50, "n1", "copy_lost", key="k"), [1]),
        (event(50, "n1", "copy_lost", key="other"), []),
    ],
)
def test_the_node_that_acknowledged_it_must_have_lost_data(loss: NodeEvent, expected: list) -> None:
    assert lost_counters([write()], loss) == expected


def test_a_write_is_lost_with_the_last_copy_that_counted() -> None:
    writes = [write(acked=["n1", "n4"], hinted={"n4": "n2"})]
    assert lost_counters(writes, wipe("n1")) == []
    for holder in ("n2", "n4"):
        losses = DataLosses([wipe("n1"), wipe(holder, 70), wipe(holder, 90)])
        assert [item.lost_ms for item in losses.endangered(writes)] == [70]


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        (event(20, "n2", "tombstone_reaped", count=1, keys=["k"]), []),
        (event(20, "n2", "tombstone_reaped", count=2, keys=["other"]), []),
        (event(20, "n2", "tombstone_reaped", count=1, keys=["other"]), [1]),
        (event(5, "n2", "tombstone_reaped", count=1, keys=["k"]), [1]),
        (event(20, "n2", "clock_truncated", key="k"), []),
        (event(20, "n2", "peer_reachable", seq=900), []),
    ],
    ids=["reaped", "maybe reaped", "other reaped", "reaped before", "pruned", "rotated log"],
)
def test_a_write_that_may_have_been_forgotten_is_not_lost(other: NodeEvent, expected: list) -> None:
    assert lost_counters([write()], other, wipe("n1")) == expected


@pytest.mark.parametrize(
    ("second", "expected"),
    [({}, [2]), ({"sure": False}, [1]), ({"how": "update"}, [1, 2]), ({"op": "del"}, [])],
)
def test_only_an_acknowledged_replacement_makes_a_loss_moot(second: dict, expected: list) -> None:
    assert lost_counters([write(), write(20, 2, **second)], wipe("n1")) == expected


def held_by_n3(actor: str) -> Reading:
    stored = StoredObject(CausalContext(((actor, 1, 0),)), (Sibling(actor, 1, b"v"),))
    return Reading("up", CopyAnswer(content=encode_object(stored)))


@pytest.mark.parametrize(
    ("fields", "n3", "is_lost"),
    [
        ({}, held_by_n3("n3#1"), True),
        ({}, held_by_n3("n1#~7.1"), False),
        ({"dot": ["n1", 2], "actors": {"n1#~7.1": 1, "n1#1": 1}}, held_by_n3("n1#~7.1"), True),
        ({"request": "a-1"}, held_by_n3("n3#1"), False),
        ({"request": "a-1"}, EMPTY, True),
        ({"expires_ms": 50}, EMPTY, False),
        ({"expires_ms": 51}, EMPTY, True),
        ({"expires_ms": 50}, held_by_n3("n3#1"), True),
    ],
    ids=[
        *("unrelated write", "restored since", "restored before", "other attempt", "only attempt"),
        *("had expired", "expires later", "had expired but hid a value"),
    ],
)
def test_a_write_that_may_be_back_or_had_expired_is_not_lost(
    fields: dict, n3: Reading, is_lost: bool
) -> None:
    endangered = DataLosses([wipe("n1", at_ms=50)]).endangered([write(**fields)])
    assert bool(find_lost_writes(endangered, lambda key: nowhere(key, n3)).writes) == is_lost


def test_a_write_without_actors_cannot_be_judged() -> None:
    assert lost_counters([write(actors={})], wipe("n1")) == []


def test_nothing_is_lost_while_a_node_cannot_be_read() -> None:
    losses, inspected = DataLosses([wipe("n1")]), []
    endangered = [item for key in "ab" for item in losses.endangered([write(key=key)])]

    def inspect(key: str) -> KeyCopies:
        inspected.append(key)
        return nowhere(key, n3=Reading("paused"))

    assert find_lost_writes(endangered, inspect) == ([], False) and len(inspected) == 1


@pytest.mark.parametrize("excess", [0, 1])
def test_a_search_reads_only_the_latest_keys(excess: int) -> None:
    losses, times_ms = DataLosses([wipe("n1", 999)]), range(1, KEYS_CHECKED_MAX + excess + 1)
    endangered = [item for ms in times_ms for item in losses.endangered([write(ms, key=str(ms))])]
    assert find_lost_writes(endangered, nowhere) == (endangered[excess:], not excess)


def test_several_lost_writes_share_a_description() -> None:
    writes = extract_writes([write(), write(20, 2, acked=["n2", "n1"])])
    text = describe_loss(writes)
    assert text.startswith("lost 2 acknowledged writes (n1:1, n1:2): only n1 and n2 had acked")


def test_the_logged_writes_of_a_key_begin_after_its_reaped_tombstone() -> None:
    reaped = event(30, "n2", "tombstone_reaped", count=1, keys=["k"])
    events = [write(), write(20, 2, op="del"), write(40), write(key='"é'), reaped]
    log = SimpleNamespace(new_lines=lambda: [msgspec.json.encode(e.to_document()) for e in events])
    logged = LoggedWrites(SimpleNamespace(by_name={"n1": log}, close=lambda: None))
    assert logged.of_each_key() == [logged.of("k"), logged.of('"é')] == [[events[2]], [events[3]]]
    assert logged.of("absent") == [] and not logged.is_sample
    events += [event(50, "n1", kind, count=1) for kind in ("tombstone_reaped", "writes_skipped")]
    assert LoggedWrites(SimpleNamespace(by_name={"n1": log}, close=lambda: None)).is_sample
