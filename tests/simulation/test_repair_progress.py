"""Seeded runs that compare the dashboard's repair progress with what is on the simulated disks."""

import random
from collections.abc import Callable
from itertools import pairwise
from typing import NamedTuple

import pytest

from kvctl.analysis.merkle.merkle_diff import TreeLevel, TreePosition
from kvctl.analysis.merkle.merkle_lookup import fetch_comparison, fetch_level
from kvctl.dashboard.model.repairs import current_repairs
from kvctl.engine.repair_progress import RepairProgress
from kvctl_node.config import RepairConfig
from kvctl_node.protocol.admin_messages import REPAIR
from kvctl_node.replication.anti_entropy.exchange import Exchange
from kvctl_node.replication.anti_entropy.scheduler import AntiEntropyScheduler
from tests.scenarios.repair.helpers import fill, restart, wipe
from tests.support.observed_cluster import ObservedCluster
from tests.support.simulated_disks import primary_records

pytestmark = pytest.mark.slow

KEYS = 2000
STEP_S = 0.25
FAULT_S = 8.0
NOTICED_S = 5.0
"""How long the nodes may take to notice a fault."""
REASONS = {"partition": "cannot reach", "crash": "not responding", "full disk": "disk is full"}


class Sample(NamedTuple):
    """What the dashboard showed at one moment, and the simulator's record of that moment."""

    at_s: float
    shown: RepairProgress | None
    stored: int
    """The number of keys on the node's disk."""
    fault_age_s: float | None


def loaded_cluster(seed: int, compare_interval_ms: int = 0) -> ObservedCluster:
    repair = RepairConfig(compare_interval_ms=compare_interval_ms, keys_per_s=250)
    cluster = ObservedCluster(5, seed=seed, partitions=512, repair=repair)
    cluster.watch(1)
    fill(cluster, KEYS)
    return cluster


def count_stored(cluster: ObservedCluster, name: str) -> int:
    return len(cluster.hosts[name].storage.committed_positions())


def lose_keys(cluster: ObservedCluster, name: str, rng: random.Random) -> int:
    """Drop about half of a node's keys without its knowledge, and return how many remain."""
    storage = cluster.hosts[name].storage
    for position in storage.committed_positions():
        if rng.random() < 0.5:
            storage.drop(*position)
    storage.commit()
    restart(cluster, name)
    cluster.watch(2)
    return count_stored(cluster, name)


def inject(cluster: ObservedCluster, fault: str, name: str) -> Callable[[], None]:
    """Inject a fault into a node, and return the function that ends it."""
    if fault == "partition":
        cluster.isolate([name])
        return cluster.heal
    if fault == "crash":
        cluster.kill(name)
        return lambda: cluster.start(name)
    storage = cluster.hosts[name].storage
    storage.full = True
    return lambda: setattr(storage, "full", False)


def follow(
    cluster: ObservedCluster, name: str, fault: str = "", after_keys: int = 0
) -> list[Sample]:
    """Sample a repair until it ends, injecting `fault` once the node has `after_keys`."""
    samples: list[Sample] = []
    fault_s, end_fault = 0.0, None
    while len(samples) < 400:
        shown = next(iter(current_repairs(cluster.watch(STEP_S, STEP_S))), None)
        age_s = cluster.time_s - fault_s if end_fault else None
        samples.append(Sample(cluster.time_s, shown, count_stored(cluster, name), age_s))
        if end_fault and cluster.time_s >= fault_s + FAULT_S:
            end_fault = end_fault()
        elif fault and not fault_s and samples[-1].stored >= after_keys:
            fault_s, end_fault = cluster.time_s, inject(cluster, fault, name)
        elif shown and not shown.is_active and not end_fault:
            return samples
    raise AssertionError(f"the repair never ended: {samples[-1]}")


def assert_totals_are_close(samples: list[Sample], total: int) -> None:
    """Check that the bar is within 10 points of the truth, and that an exact total is right."""
    measured = [(s, s.shown) for s in samples if s.shown and s.shown.total is not None]
    assert len({shown.fraction for _, shown in measured}) >= 6, "the bar must keep moving"
    for sample, shown in measured:
        assert shown.fraction == pytest.approx(shown.done / total, abs=0.1), sample
        assert shown.is_estimate or shown.total == total, sample


def assert_forecasts_come_true(samples: list[Sample]) -> None:
    """Check the rate and the time left against the disk, after the last fault has ended."""
    last_fault = max((i for i, s in enumerate(samples) if s.fault_age_s is not None), default=-1)
    moving = [b for a, b in pairwise(samples[last_fault + 1 :]) if b.stored > a.stored]
    first, last = moving[0], moving[-1]
    forecasts = [(s, s.shown) for s in moving if s.shown and s.at_s > first.at_s + 1][:-1]
    assert forecasts
    for sample, shown in forecasts:
        rate = (sample.stored - first.stored) / (sample.at_s - first.at_s)
        assert rate / 2 < shown.keys_per_s < rate * 2, sample
        assert shown.left_s == pytest.approx(last.at_s - sample.at_s, rel=0.5, abs=1), sample


@pytest.mark.ci
@pytest.mark.sample("rebuild-", "join-partition")
@pytest.mark.parametrize("fault", ["", *REASONS])
@pytest.mark.parametrize("kind", ["rebuild", "join"])
def test_streaming_progress_matches_the_disk(kind: str, fault: str, seed: int = 0) -> None:
    rng = random.Random(f"{kind} {fault} {seed}")
    cluster = loaded_cluster(rng.getrandbits(32))
    name = rng.choice(list(cluster.hosts)) if kind == "rebuild" else "n6"
    if kind == "rebuild":
        wipe(cluster, name)
    else:
        cluster.change_members("n1", add=[cluster.add_host(name)])
    samples = follow(cluster, name, fault, after_keys=rng.randrange(50, 300))
    cluster.watch(3)
    total = sum(name in primary_records(cluster, f"key{number:06}") for number in range(KEYS))

    for sample in samples:
        if (shown := sample.shown) is None:
            assert not sample.stored
            continue
        assert (shown.kind, shown.nodes, shown.done) == (kind, (name,), sample.stored), sample
        assert shown.is_active or sample.stored == total, sample
        if (sample.fault_age_s or 0) > NOTICED_S:
            assert shown.state == "waiting" and REASONS[fault] in shown.note, sample
            assert shown.left_s is None
        assert fault or shown.state != "waiting", sample
    assert_totals_are_close(samples, total)
    assert_forecasts_come_true(samples)


@pytest.mark.ci
@pytest.mark.sample(every=4)
@pytest.mark.parametrize("fault", ["", *REASONS])
def test_repair_progress_matches_the_disk(fault: str, seed: int = 0) -> None:
    rng = random.Random(f"{fault} {seed}")
    cluster = loaded_cluster(rng.getrandbits(32))
    name = rng.choice(list(cluster.hosts))
    complete, before = count_stored(cluster, name), lose_keys(cluster, name, rng)
    cluster.command(name, REPAIR)
    samples = follow(cluster, name, fault, after_keys=before + rng.randrange(50, 300))

    for sample in samples:
        assert sample.shown and sample.shown.title == f"repair of {name}", sample
        # A batch is on the disk one message before it is counted.
        assert sample.shown.done == pytest.approx(sample.stored - before, abs=30), sample
        assert sample.shown.state != "finished" or sample.stored == complete, sample
    last = samples[-1].shown
    assert last and last.state == ("interrupted" if fault else "finished")
    if last.total is not None:
        assert last.fraction == pytest.approx(last.done / (complete - before), abs=0.15)
    if not fault:
        assert last.done == complete - before
        assert_totals_are_close(samples, complete - before)
        assert_forecasts_come_true(samples)


def test_result_of_a_repair_outlasts_the_routine_exchanges_that_follow() -> None:
    cluster = loaded_cluster(1, compare_interval_ms=60_000)
    missing = count_stored(cluster, "n1") - lose_keys(cluster, "n1", random.Random(1))
    cluster.command("n1", REPAIR)
    cluster.poll()
    cluster.run_for(25)
    assert cluster.poll().merkle["n1", "n2"].trigger == "background"
    [shown] = current_repairs(cluster.view)
    assert (shown.title, shown.state, shown.done) == ("repair of n1", "finished", missing)


def test_rebuild_from_an_old_disk_does_not_count_unchecked_keys() -> None:
    cluster = loaded_cluster(2)
    cluster.kill("n3")
    cluster.restore("n3", cluster.snapshot_disk("n3"))
    cluster.start("n3")
    cluster.isolate(["n3"])
    [shown] = current_repairs(cluster.watch(FAULT_S))
    assert (shown.title, shown.done) == ("rebuild of n3", 0)
    cluster.heal()
    last = follow(cluster, "n3")[-1]
    assert last.shown and (last.shown.state, last.shown.done) == ("finished", last.stored)


@pytest.mark.ci
def test_a_rebuild_is_estimated_for_a_recording_without_its_progress(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(AntiEntropyScheduler, "streaming_status", lambda _: None)
    cluster, name = loaded_cluster(4), "n3"
    wipe(cluster, name)
    [shown] = current_repairs(cluster.watch(2))
    stored = count_stored(cluster, name)
    assert not current_repairs(cluster.watch(8))
    assert shown.title == f"rebuild of {name}"
    assert shown.fraction == pytest.approx(stored / count_stored(cluster, name), abs=0.05)


def test_tree_turns_green_and_agrees_with_itself_while_keys_arrive() -> None:
    cluster = loaded_cluster(3)
    wipe(cluster, "n3")
    cluster.run_for(0.3)
    nodes, pair = cluster.admin, ("n1", "n3")
    query = nodes.query

    def query_slowly(*arguments, **options):
        cluster.run_for(0.02)
        return query(*arguments, **options)

    nodes.query = query_slowly
    equal_ranges = []
    for _ in range(24):
        tree = fetch_comparison(nodes, TreePosition(pair, TreeLevel.GROUPS), cluster.running())
        for above, below in pairwise(tree.levels):
            assert above.child(below.position.parent).is_equal == (not below.differing), below
            assert below.differing or not above.differing, below
        equal_ranges.append(sum(child.is_equal for child in tree.ranges))
        assert tree.roots_match[pair] == (equal_ranges[-1] == len(tree.ranges))
    assert equal_ranges == sorted(equal_ranges) and len(set(equal_ranges)) > 3
    assert tree.roots_match[pair]
    assert tree.levels == tuple(fetch_level(nodes, level.position) for level in tree.levels)


def test_stalled_join_has_no_time_left_although_clients_write(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = loaded_cluster(0)
    cluster.change_members("n1", add=[cluster.add_host("n6")])
    [shown] = current_repairs(cluster.watch(3))
    assert shown.left_s
    monkeypatch.setattr(Exchange, "on_reply", lambda *_: None)
    cluster.watch(3)
    for second in range(6):
        for number in range(10):
            cluster.put("n1", f"new{second}-{number}", "v")
        before, [shown] = shown, current_repairs(cluster.watch(1))
        assert shown.done > before.done
        assert shown.left_s is None, shown
