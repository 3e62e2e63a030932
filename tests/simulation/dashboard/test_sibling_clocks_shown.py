"""Seeded runs that compare every "has seen" relation on the conflicts page and in `why` with truth.

Each write has a unique value. The run records which values a write had seen from what its client
read, or for a plain put, from what the disks held. It never consults a vector clock or an event.
"""

import random
from collections import Counter

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import KeyConflict
from kvctl.analysis.keys.history_text import describe_write
from kvctl.analysis.keys.key_conflict import to_key_conflict
from kvctl.analysis.keys.key_history import parse_write, trace_history
from kvctl.analysis.keys.version_clocks import (
    OWN,
    SEEN,
    SHARED,
    UNSEEN,
    common_ancestor,
    sibling_clock,
)
from kvctl.client.results import GetResult
from kvctl_node.causality.causal_context import Dot, fold_dot
from kvctl_node.causality.context_token import encode_token
from kvctl_node.causality.dvvset import StoredObject, decode_object, encode_context
from kvctl_node.protocol.client_messages import GetDone, PutDone, PutKind
from kvctl_node.protocol.events import NodeEvent
from tests.support.events import typed_event
from tests.support.observed_cluster import ObservedCluster

pytestmark = pytest.mark.slow

KEY = "cart"


def key_events(cluster: ObservedCluster) -> list[NodeEvent]:
    return [event for event in cluster.node_events if event.kind == "key_written"]


def shown(cluster: ObservedCluster, content: bytes, events: list[NodeEvent]) -> KeyConflict:
    cluster_id = cluster.config.cluster_id
    result = GetResult(KEY.encode(), content, cluster_id=cluster_id)
    return to_key_conflict(result, [*map(parse_write, events)], cluster_id)


class RecordedRun:
    """Writes to one key under random faults, with the values that each write had seen."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.cluster = ObservedCluster(5, r=1, w=1, mode="sloppy", seed=seed)
        self.seen: dict[bytes, set[bytes]] = {}
        self.dots: dict[bytes, Dot] = {}
        self.acknowledged: set[bytes] = set()
        self.reads: list[StoredObject] = []
        self.checked: Counter[str] = Counter()

    def records(self) -> dict[str, bytes]:
        partition = self.cluster.ring.partition_of(KEY.encode())
        disks = {name: host.storage for name, host in self.cluster.hosts.items()}
        found = {name: disk.committed(partition, KEY.encode()) for name, disk in disks.items()}
        return {name: record.content for name, record in found.items() if record}

    def inject(self) -> None:
        cluster, fault = self.cluster, self.rng.choice(("split", "split", "crash", "full", "wipe"))
        name = self.rng.choice(cluster.ring.owners_of(cluster.ring.partition_of(KEY.encode())))
        cluster.heal()
        for other, host in cluster.hosts.items():
            host.storage.full = False
            if host.node is None:
                cluster.start(other)
        cluster.run_for(self.rng.choice((0.1, 2.0)))
        if fault in ("crash", "wipe"):
            cluster.kill(name)
        if fault in ("split", "wipe"):
            cluster.isolate({name, self.rng.choice(sorted(cluster.hosts))})
        if fault == "wipe":
            cluster.wipe(name)
            cluster.start(name)
        cluster.hosts[name].storage.full = fault == "full"
        cluster.run_for(2.0)

    def write(self, value: str, via: str = "") -> None:
        cluster, via = self.cluster, via or self.rng.choice(self.cluster.running())
        if isinstance(reply := cluster.get(via, KEY), GetDone) and reply.content:
            self.reads.append(decode_object(reply.content))
        records = self.records()
        side = [name for name in cluster.running() if (via, name) not in cluster.cut]
        held = {records[name] for name in side if name in records}
        kind, choice, read = PutKind.BLIND, self.rng.random(), None
        if choice < 0.4 and len(held) == 1 and via in records:
            kind, read = PutKind.OVERWRITE, decode_object(held.pop())
        elif choice < 0.8 and self.reads:
            kind, read = PutKind.CONTEXT, self.rng.choice(self.reads[-3:])
        token = b""
        if read and kind is PutKind.CONTEXT:
            context = encode_context(read.context)
            token = encode_token(context, cluster_id=cluster.config.cluster_id, key=KEY.encode())
        values = {sibling.value for sibling in read.siblings} if read else set()
        self.seen[value.encode()] = values.union(*(self.seen[other] for other in values))
        if isinstance(cluster.put(via, KEY, value, kind=kind, context=token), PutDone):
            self.acknowledged.add(value.encode())
        cluster.run_for(0.05)
        for content in self.records().values():
            self.dots |= {item.value: item.dot for item in decode_object(content).siblings}

    def check_conflicts_page(self, content: bytes) -> None:
        stored, conflict = (
            decode_object(content),
            shown(self.cluster, content, key_events(self.cluster)),
        )
        labels = {
            value: fold_dot(dot, stored.context)
            for value, dot in self.dots.items()
            if stored.context.covers(*dot)
        }
        values = [version.value.encode() for version in conflict.versions]
        shared = set.intersection(*(self.seen[value] for value in values))
        assert {
            item for item in labels if common_ancestor(conflict).has_seen(labels[item])
        } == shared
        for index, value in enumerate(values):
            bars = {entry.node: entry.bar for entry in sibling_clock(conflict, index, 999)}
            marks = dict.fromkeys(self.seen[value], SEEN) | dict.fromkeys(shared, SHARED)
            for other, (node, count) in labels.items():
                expected = OWN if other == value else marks.get(other, UNSEEN)
                assert bars[node][count - 1] == expected, (value, other)
                self.checked[expected] += 1
        self.checked["epochs"] += len({self.dots[value].actor for value in labels}) > len(bars)

    def check_why(self) -> None:
        writes = sorted(
            (effect.write for effect in trace_history(key_events(self.cluster))),
            key=lambda write: write.at_ms,
        )
        by_value = dict(zip(sorted(self.dots), writes, strict=True))
        for value, write in by_value.items():
            seen = {other for other in by_value if write.has_seen(by_value[other].dot)}
            assert seen == self.seen[value] | {value}


def run_seed(seed: int) -> Counter[str]:
    run = RecordedRun(seed)
    for step in range(18):
        if step % 3 == 1:
            run.inject()
        run.write(f"v{step:02}")
        for content in set(run.records().values()):
            if len(decode_object(content).versions) > 1:
                run.check_conflicts_page(content)
    run.check_why()
    return run.checked


@pytest.mark.ci
def test_every_relation_between_writes_is_the_one_that_the_run_recorded() -> None:
    checked = sum(map(run_seed, range(4)), Counter())
    assert checked.keys() == {OWN, SEEN, SHARED, UNSEEN, "epochs"}


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4, 40))
def test_relations_match_the_record_for_many_seeds(seed: int) -> None:
    run_seed(seed)


def test_only_the_logged_siblings_get_a_clock_and_events_of_0_7_0_are_enough() -> None:
    cluster = ObservedCluster(3, r=3, w=3)
    cluster.put("n1", KEY, "first")
    cluster.put("n1", KEY, "second")
    cluster.put("n2", KEY, "blind", kind=PutKind.BLIND)
    events = [replace(event, actors={}) for event in key_events(cluster)[:2]]
    conflict = shown(cluster, cluster.get("n1", KEY).content, events)
    assert [entry.bar for entry in sibling_clock(conflict, 0, 9)] == [SEEN + OWN, UNSEEN]
    assert (sibling_clock(conflict, 1, 9), common_ancestor(conflict)) == ([], None)


def test_retry_of_a_stored_put_claims_nothing_about_what_the_put_had_seen() -> None:
    cluster = ObservedCluster(3, r=3, w=3)
    cluster.put("n1", KEY, "first")
    cluster.put("n1", KEY, "second", sequence=99)
    cluster.put("n2", KEY, "blind", kind=PutKind.BLIND)
    cluster.put("n3", KEY, "second", sequence=99, attempt=1)
    first, _, blind, retry = events = key_events(cluster)
    content = cluster.get("n1", KEY).content
    assert shown(cluster, content, events).versions[0].clock.has_seen(("n1", 1))
    assert shown(cluster, content, [first, blind, retry]).versions[0].clock is None
    assert len(trace_history(events)) == 3
    assert "had not seen" not in describe_write(trace_history([first, retry])[1])


def test_write_after_a_reaped_delete_is_not_its_sibling() -> None:
    cluster = ObservedCluster(3)
    cluster.put("n1", KEY, None)
    cluster.node_events.append(typed_event(0, "n1", 1, 1, "tombstone_reaped", {"keys": [KEY]}))
    cluster.put("n2", KEY, "new", kind=PutKind.BLIND)
    assert [effect.siblings for effect in trace_history(cluster.node_events)] == [(), ()]
