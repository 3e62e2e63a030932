"""Tests that the dashboard lists exactly the keys whose concurrent versions have not met."""

import random
from collections import Counter
from collections.abc import Iterator
from itertools import combinations

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import DivergentKeys
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.keys import divergent_keys
from kvctl.analysis.keys.divergent_keys import DivergentKeyFinder
from kvctl.dashboard.model.sibling_clocks import count_conflicted_keys
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl.health.links import Links
from kvctl_node.causality.dvvset import Sibling, decode_object
from kvctl_node.config import RepairConfig
from kvctl_node.core.admin import records
from kvctl_node.protocol.admin_messages import HINTS_HOLD
from kvctl_node.protocol.client_messages import PutKind
from tests.support.observed_cluster import ObservedCluster

KEYS = [f"k{number}" for number in range(30)]

Holders = dict[str, Counter[tuple[str | None, frozenset[str]]]]
"""The value and the nodes of each version, by key."""


class SearchedCluster(ObservedCluster):
    """A cluster without background repair, and the dashboard's search for divergent keys."""

    def __init__(self, nodes: int, **options: object) -> None:
        repair = RepairConfig(compare_interval_ms=0)
        super().__init__(nodes, r=1, w=1, partitions=16, repair=repair, **options)
        self.finder = DivergentKeyFinder(self.config, self.config.timing.replica_timeout_ms)

    def observe(self) -> ClusterView:
        """Poll the nodes. A simulated disk has no commit log, so its size is set to a hash."""
        nodes = {}
        for name, node in self.poll().nodes.items():
            log_bytes = hash(tuple(self.contents(name).items()))
            storage = replace(node.snapshot.storage, log_bytes=log_bytes)
            answer = replace(node.answer, snapshot=replace(node.snapshot, storage=storage))
            nodes[name] = replace(node, answer=answer)
        return replace(self.view, nodes=nodes)

    def check(self) -> DivergentKeys:
        return self.finder.check(self.admin, self.observe(), self.wall_ms)

    def search(self) -> DivergentKeys:
        """Check once per second until the search has nothing left to do."""
        for _ in range(200):
            self.run_for(1)
            report = self.check()
            if not self.finder.has_work(self.observe()):
                assert not report.ranges_pending
                return report
        pytest.fail("the search does not end")

    def split(self, side: list[str]) -> None:
        self.isolate(side)
        self.run_for(10)

    def contents(self, name: str) -> dict[str, bytes]:
        storage = self.hosts[name].storage
        stored = {
            key: storage.get(self.ring.partition_of(key.encode()), key.encode()) for key in KEYS
        }
        return {key: record.content for key, record in stored.items() if record}


def listed(report: DivergentKeys) -> Holders:
    return {
        conflict.key: Counter((item.value, frozenset(item.holders)) for item in conflict.versions)
        for conflict in report.keys
    }


def on_the_disks(cluster: SearchedCluster) -> Iterator[tuple[str, Counter]]:
    """Yield the divergent keys, from the definition of concurrency instead of from a merge."""
    disks = {name: cluster.contents(name) for name in cluster.running()}
    for key in KEYS:
        copies = {name: decode_object(disk[key]) for name, disk in disks.items() if key in disk}
        holders: dict[Sibling, set[str]] = {}
        for name, copy in copies.items():
            for version in copy.siblings:
                holders.setdefault(version, set()).add(name)
        live = {
            version: frozenset(names)
            for version, names in holders.items()
            if not any(copies[name].context.covers(*version.dot) for name in copies.keys() - names)
        }
        is_apart = any(one.isdisjoint(other) for one, other in combinations(live.values(), 2))
        if is_apart and any(version.value is not None for version in live):
            yield key, Counter((item.value and item.value.decode(), live[item]) for item in live)


def write_randomly(cluster: SearchedCluster, rng: random.Random) -> None:
    for _ in range(30):
        value = None if rng.random() < 0.15 else str(rng.random())
        kind = PutKind.BLIND if rng.random() < 0.3 else PutKind.OVERWRITE
        cluster.put(rng.choice(cluster.running()), rng.choice(KEYS), value, kind=kind)
        cluster.run_for(0.1)


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed",
    [
        0,
        *(
            pytest.param(seed, marks=pytest.mark.ci if seed < 4 else pytest.mark.long)
            for seed in range(1, 20)
        ),
    ],
)
def test_the_listed_keys_match_the_disks(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng = random.Random(seed)
    monkeypatch.setattr(records, "PAGE_RECORDS_MAX", rng.choice([2, 7, 1000]))
    monkeypatch.setattr(divergent_keys, "KEYS_PER_CHECK", rng.choice([5, 24]))
    cluster = SearchedCluster(rng.choice([3, 5, 7]), mode=rng.choice(["sloppy", "strict"]))
    write_randomly(cluster, rng)
    found = 0
    for _ in range(3):
        cluster.split(rng.sample(cluster.running(), rng.randint(1, 2)))
        for _ in range(2):
            write_randomly(cluster, rng)
            report = cluster.search()
            assert listed(report) == dict(on_the_disks(cluster))
            found += len(report.keys)
        if rng.random() < 0.5:  # The versions then stay apart although the network is whole.
            for name in cluster.running():
                cluster.command(name, HINTS_HOLD)
        cluster.heal()
        cluster.run_for(10)
        assert listed(cluster.search()) == dict(on_the_disks(cluster))
    assert found


def test_writes_in_flight_are_not_listed() -> None:
    cluster = SearchedCluster(3)
    for link in [("n1", "n2"), ("n2", "n1"), ("n1", "n3"), ("n2", "n3")]:
        cluster.network.quality[link] = LinkQuality(delay_s=0.3)
    for number in range(8):
        for via in ("n1", "n2"):
            cluster.put(via, "k0", f"{via} {number}", kind=PutKind.BLIND)
        assert dict(on_the_disks(cluster)) and not cluster.check().keys
        cluster.run_for(1)


def test_a_key_that_both_sides_keep_overwriting_is_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = SearchedCluster(3)
    monkeypatch.setattr(Links, "broken", property(lambda _: frozenset(cluster.cut)))
    cluster.split(["n3"])
    for number in range(3):
        for via in ("n1", "n3"):
            cluster.put(via, "k0", f"{via} {number}")
        cluster.run_for(0.1)
        assert listed(cluster.check()) == dict(on_the_disks(cluster)) != {}


def test_a_retry_is_not_concurrent_with_the_write_that_replaced_it() -> None:
    cluster = SearchedCluster(3)
    cluster.split(["n1"])
    for attempt, via in enumerate(("n1", "n2")):
        cluster.put(via, "k0", "old", client=7, sequence=1, attempt=attempt)
    assert not cluster.search().keys
    cluster.put("n2", "k0", "new")
    assert not cluster.search().keys


def test_a_key_is_counted_once_if_the_other_side_has_superseded_one_of_its_siblings() -> None:
    cluster = SearchedCluster(3)
    cluster.put("n1", "k0", "apples")
    cluster.run_for(1)
    cluster.split(["n1"])
    cluster.put("n1", "k0", "bread", kind=PutKind.BLIND)
    cluster.put("n1", "k1", "eggs")
    for key in ("k0", "k1"):
        cluster.put("n2", key, "milk")
    report = cluster.search()
    view = replace(cluster.observe(), divergent_keys=report)
    assert (view.conflicts, len(report.keys), count_conflicted_keys(view)) == (1, 2, 2)


def test_the_report_says_what_it_may_lack(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(records, "PAGE_RECORDS_MAX", 5)
    monkeypatch.setattr(divergent_keys, "KEYS_MAX", 10)
    cluster = SearchedCluster(3)
    cluster.split(["n1"])
    for key in KEYS:
        for via in ("n1", "n2"):
            cluster.put(via, key, via)
    cluster.kill("n3")
    assert cluster.check().ranges_pending
    report = cluster.search()
    assert (len(report.keys), report.has_more, report.unread) == (10, True, ("n3",))


@pytest.mark.parametrize("ahead_ms", [-3_600_000, 3_600_000])
def test_a_key_is_listed_until_a_version_expires_in_cluster_time(ahead_ms: int) -> None:
    cluster = SearchedCluster(3)
    cluster.split(["n1"])
    for via in ("n1", "n2"):
        cluster.put(via, "k1", via, expires_ms=cluster.wall_ms + 60_000)

    def listed_after(seconds: int) -> list[str]:
        for _ in range(5):
            cluster.run_for(seconds / 5)
            now_ms = cluster.wall_ms + ahead_ms
            report = cluster.finder.check(cluster.admin, cluster.observe(), now_ms)
        return list(listed(report))

    assert (listed_after(30), listed_after(40)) == (["k1"], [])
