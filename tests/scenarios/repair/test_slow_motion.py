"""Slow motion, observed once per simulated second on the disk of the node that recovers."""

from collections.abc import Callable

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import LimitsConfig, RepairConfig
from kvctl_node.protocol.admin_messages import HINTS_HOLD, REPAIR
from kvctl_node.protocol.client_messages import PutDone
from kvctl_node.protocol.repair_messages import HandoffPut
from tests.scenarios.repair.helpers import (
    compare,
    cut_off,
    drop_tap,
    events,
    fill,
    hint_count,
    restart,
    wipe,
)

pytestmark = pytest.mark.slow

VICTIM = "n3"
SECONDS_MAX = 60


def stored(cluster: SimulatedCluster, name: str = VICTIM) -> int:
    return cluster.node(name).parts.replica.merkle.key_count()


def keys_of_victim(cluster: SimulatedCluster, count: int) -> list[str]:
    ring, names = cluster.ring, (f"key{number}" for number in range(10 * count + 50))
    return [key for key in names if VICTIM in ring.owners[ring.partition_of(key.encode())]][:count]


def write_past_victim(cluster: SimulatedCluster, count: int) -> None:
    """Write keys through all other nodes, each of which then holds some of the hints."""
    others = [name for name in cluster.hosts if name != VICTIM]
    for number, key in enumerate(keys_of_victim(cluster, count)):
        cluster.send(others[number % len(others)], cluster.put_request(key, "v"))
        cluster.run_for(0.002)
    cluster.run_for(1)


def after_crash(cluster: SimulatedCluster, count: int) -> int:
    cluster.kill(VICTIM)
    write_past_victim(cluster, count)
    cluster.run_for(3)
    cluster.start(VICTIM)
    return count


def after_partition(cluster: SimulatedCluster, count: int) -> int:
    cut_off(cluster, VICTIM)
    write_past_victim(cluster, count)
    cluster.heal()
    return count


def after_wipe(cluster: SimulatedCluster, count: int) -> int:
    fill(cluster, count * len(cluster.hosts) // 3)
    total = stored(cluster)
    wipe(cluster, VICTIM)
    return total


def lose_keys(cluster: SimulatedCluster, count: int) -> int:
    """Empty the victim's disk without its knowledge, so that only anti-entropy can repair it."""
    fill(cluster, count * len(cluster.hosts) // 3)
    total, storage = stored(cluster), cluster.hosts[VICTIM].storage
    for position in storage.committed_positions():
        storage.drop(*position)
    storage.commit()
    restart(cluster, VICTIM)
    return total


def by_manual_repair(cluster: SimulatedCluster, count: int) -> int:
    total = lose_keys(cluster, count)
    cluster.run_for(1)
    cluster.command(VICTIM, REPAIR)
    return total


def slow_cluster(nodes: int = 3, **settings: object) -> SimulatedCluster:
    cluster = SimulatedCluster(nodes, mode="sloppy", partitions=128, **settings)
    cluster.set_slow_motion(True)
    return cluster


def film(
    cluster: SimulatedCluster, total: int, each_second: Callable[[], object] = lambda: None
) -> list[int]:
    """Return the victim's number of keys after each second, until it has `total`."""
    frames: list[int] = []
    while stored(cluster) < total:
        assert len(frames) < SECONDS_MAX, frames
        each_second()
        cluster.run_for(1)
        frames.append(stored(cluster))
    return frames


@pytest.mark.ci
@pytest.mark.sample("after_crash-5-20", "after_wipe-5-500")
@pytest.mark.parametrize("count", [20, 500])
@pytest.mark.parametrize("nodes", [3, 5])
@pytest.mark.parametrize("recovery", [after_crash, after_partition, after_wipe, by_manual_repair])
def test_recovery_takes_about_15_seconds_at_an_even_pace(recovery, nodes, count):
    cluster = slow_cluster(nodes)
    total = recovery(cluster, count)
    frames = film(cluster, total)
    assert 10 <= len(frames) <= 18, frames
    assert len(set(frames)) >= 9, frames
    assert 0.25 < frames[len(frames) // 2] / total < 0.85, frames


@pytest.mark.parametrize("recovery", [after_crash, after_wipe])
def test_a_handful_of_keys_go_at_about_one_per_second(recovery):
    cluster = slow_cluster()
    frames = film(cluster, recovery(cluster, 5))
    assert 4 <= len(frames) <= 7, frames


@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("recovery", [after_crash, after_partition, after_wipe, by_manual_repair])
def test_even_one_key_takes_about_five_seconds(recovery, count):
    cluster = slow_cluster()
    frames = film(cluster, recovery(cluster, count))
    assert 4 <= len(frames) <= 8, frames


@pytest.mark.parametrize("recovery", [after_crash, after_wipe])
def test_recovery_finishes_at_once_when_slow_motion_ends(recovery):
    cluster = slow_cluster()
    total = recovery(cluster, 100)
    cluster.run_for(4)
    assert 0 < stored(cluster) < total / 2
    cluster.set_slow_motion(False)
    assert len(film(cluster, total)) == 1


def test_slow_motion_applies_to_a_rebuild_that_is_already_running():
    cluster = SimulatedCluster(3, partitions=128, repair=RepairConfig(keys_per_s=200))
    total = after_wipe(cluster, 300)
    assert cluster.run_until(lambda: stored(cluster) > 0)
    cluster.set_slow_motion(True)
    assert 12 <= len(film(cluster, total)) <= 18


@pytest.mark.parametrize("recovery", [after_crash, after_wipe])
def test_configured_limits_still_apply(recovery):
    repair = RepairConfig(keys_per_s=4, compare_interval_ms=0)
    cluster = slow_cluster(repair=repair, limits=LimitsConfig(handoff_per_s=2))
    assert len(film(cluster, recovery(cluster, 100))) >= 24


def test_hints_that_keep_arriving_do_not_delay_the_end():
    cluster = slow_cluster()
    after_crash(cluster, 100)
    handoff, written = cluster.node("n1").parts.handoff, 0
    for written in range(1, 17 * 20):
        key = b"late%d" % written
        assert isinstance(cluster.put("n1", key.decode(), "v"), PutDone)
        handoff.store_hints(
            [VICTIM], cluster.ring.partition_of(key), key, cluster.now, counted=False
        )
        cluster.run_for(0.05)
    assert hint_count(cluster) <= 25, "only the hints since the last pass may remain"
    assert stored(cluster) == 100 + written


def test_paused_hints_get_the_full_duration_once_resumed():
    cluster = slow_cluster()
    for name in ("n1", "n2"):
        cluster.command(name, HINTS_HOLD)
    cluster.tap = lambda _, __, message: "Merkle" not in type(message).__name__
    total = after_crash(cluster, 40)
    cluster.run_for(20)
    for name in ("n1", "n2"):
        cluster.command(name, HINTS_HOLD, held=False)
    assert 12 <= len(film(cluster, total)) <= 17


@pytest.mark.parametrize("recovery", [after_crash, after_wipe])
def test_background_exchanges_leave_the_keys_to_hints_and_streaming(recovery):
    cluster = slow_cluster()
    total = recovery(cluster, 100)
    cluster.events.clear()
    film(cluster, total)
    cluster.run_for(15)
    rounds = [row for row in events(cluster, "merkle_round") if row["trigger"] == "background"]
    assert rounds
    assert not any(row["leaves_differing"] for row in rounds)


def test_hints_that_never_arrive_postpone_the_exchange_by_at_most_20_seconds():
    def seconds_to_recover(*, is_slow: bool) -> int:
        cluster = slow_cluster()
        cluster.set_slow_motion(is_slow)
        cluster.tap = drop_tap(VICTIM, HandoffPut)
        return len(film(cluster, after_crash(cluster, 30)))

    assert 15 < seconds_to_recover(is_slow=True) - seconds_to_recover(is_slow=False) <= 21


def test_background_repair_without_hints_is_paced_but_not_postponed():
    cluster = slow_cluster()
    frames = film(cluster, lose_keys(cluster, 100))
    assert len(set(frames)) >= 9, frames
    assert len(frames) <= 30, frames


def test_comparisons_and_read_repair_keep_their_speed():
    cluster = slow_cluster()
    after_wipe(cluster, 300)
    cluster.run_for(1)
    started_s = cluster.time_s
    assert compare(cluster, "n2", VICTIM)["keys_differing"] > 250
    before = stored(cluster)
    for number in range(100):
        cluster.get("n1", f"key{number:06d}")
    cluster.run_for(0.1)
    assert stored(cluster) > before + 70
    assert cluster.time_s - started_s < 1
