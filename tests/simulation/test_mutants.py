"""The oracle catches every mutant, usually with the first seed.

If a mutant shows only under rare conditions, a profile overrides the options to create them. A few
seeds are then enough, which keeps the test fast. Each profile also has a control run, in which the
unmodified code must violate no invariant.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from inspect import getmembers, isfunction
from itertools import permutations

import msgspec
import pytest

from kvctl.sim.network import LinkQuality
from kvctl_node.config import QuorumConfig, RepairConfig
from tests.simulation import mutants
from tests.simulation.mutants import Variant
from tests.simulation.options import TIMING, Action, Fault, Options, draw_options
from tests.simulation.seeds import run_seed
from tests.simulation.simulation import Simulation
from tests.simulation.world import clients

SEEDS = 40
Circumstances = Callable[[Options], Options]


def as_drawn(options: Options) -> Options:
    """Keep the options that the seed drew."""
    return options


def three_nodes(options: Options, **changes: object) -> Options:
    """Return options for three nodes with strict quorums, one key and no faults, plus `changes`."""
    defaults: dict[str, object] = {
        "nodes": 3,
        "quorum": QuorumConfig(3, 2, 2, "strict"),
        "expendable": (),
        "faults": {},
        "fault_interval_s": 0.3,
        "links": LinkQuality(),
        "clock_entries": 100,
        "requests_kept": 32,
        "keys": 1,
        "clients": 3,
        "think_s": 0.05,
        "timeout_s": 1.5,
        "actions_max": 100,
        "gather_s": 0.0,
    }
    small = replace(options, **{**defaults, **changes})  # type: ignore[arg-type]
    return replace(small, doors=tuple(small.names))


def narrowed(**changes: object) -> partial[Options]:
    """Return a profile that applies `changes` on top of `three_nodes`."""
    return partial(three_nodes, **changes)


DAMAGE = narrowed(
    expendable=("n1",),
    faults={Fault.BIT_FLIP: 3, Fault.PARTITION: 2, Fault.CUT: 1},
    fault_interval_s=0.1,
    latency_s=(0.0005, 0.002),
    think_s=0.02,
    timeout_s=0.6,
    actions={Action.GET: 2, Action.OVERWRITE: 1, Action.BLIND: 2},
    actions_max=200,
)
"""A record on one disk is corrupted repeatedly while links are cut."""
UNREAD_DAMAGE = narrowed(
    quorum=QuorumConfig(3, 1, 2, "strict"),
    expendable=("n1",),
    faults={Fault.BIT_FLIP: 1},
    actions={Action.GET: 3, Action.OVERWRITE: 1},
)
"""A record on one disk is corrupted repeatedly and read with R = 1. No links are cut."""
BACKUPS = narrowed(
    expendable=("n1",),
    faults={Fault.RESTORE: 3, Fault.REBOOT: 1},
    actions={Action.BLIND: 1, Action.OVERWRITE: 1},
)
"""One disk is restored from a backup, and its node then coordinates more writes."""
FORGOTTEN = narrowed(
    nodes=4,
    expendable=("n2",),
    faults={Fault.RESTORE: 1, Fault.JOIN: 1, Fault.LEAVE: 1},
    fault_interval_s=5.0,
    timing=msgspec.structs.replace(TIMING, hint_ttl_ms=1_000),
    repair=RepairConfig(
        compare_interval_ms=1_000, recheck_pause_ms=500, reap_grace_ms=7_500, reap_interval_ms=500
    ),
    actions_max=10,
)
"""Tombstones are reaped, a member leaves, and a disk is restored to before the deletes."""
DEATHS = narrowed(faults={Fault.KILL: 1}, fault_interval_s=0.1)
"""Processes crash at every step of a turn."""
DOUBLES = narrowed(
    quorum=QuorumConfig(3, 2, 3, "strict"),
    links=LinkQuality(loss=0.1, duplicates=0.3, straggle_s=0.02),
)
"""W = N, on links that duplicate and drop messages."""
LATE_DOUBLES = narrowed(
    nodes=5,
    links=LinkQuality(duplicates=0.3, straggle_s=1.9),
    latency_s=(0.0005, 0.002),
    timeout_s=4.0,
    actions={Action.BLIND: 1, Action.GET: 1},
)
"""Five nodes, so that requests are forwarded, on links that deliver duplicates late."""
PAUSES = narrowed(faults={Fault.PAUSE: 1}, actions={Action.OVERWRITE: 1, Action.BLIND: 1})
"""Nodes are paused for longer than the client timeout."""
LOST_COORDINATORS = narrowed(
    faults={Fault.PARTITION: 3, Fault.KILL: 1},
    actions={Action.OVERWRITE: 2, Action.BLIND: 2, Action.DELETE: 2},
    requests_kept=1,
)
"""Coordinators are partitioned from their peers but not from clients, which retry. Records keep few
request IDs.
"""
R_ONE = narrowed(
    quorum=QuorumConfig(3, 1, 1, "strict"),
    latency_s=(0.0001, 0.1),
    think_s=0.005,
    actions={Action.BLOCKING_GET: 3, Action.OVERWRITE: 1},
)
"""R = W = 1 and slow links: replicas differ most of the time."""
FORWARDS = narrowed(
    nodes=4,
    quorum=QuorumConfig(3, 1, 1, "strict"),
    latency_s=(0.0005, 0.002),
    clients=30,
    think_s=0.2,
    actions={Action.OVERWRITE: 1},
)
"""R = W = 1, and one node is not a replica of the key."""
RACES = narrowed(
    latency_s=(0.0001, 0.1),
    think_s=0.02,
    actions={Action.OVERWRITE: 3, Action.DELETE: 1, Action.READ_MODIFY_WRITE: 1},
)
"""Overwrites and deletes of one key reach the replicas in every order."""
STAND_INS = narrowed(
    nodes=5,
    quorum=QuorumConfig(3, 2, 2, "sloppy"),
    expendable=("n1",),
    faults={Fault.KILL: 1, Fault.WIPE: 1, Fault.PARTITION: 2},
)
"""Five nodes with sloppy quorums, network partitions, crashes and one wiped disk."""
R_OUT_OF_REACH = narrowed(nodes=5, quorum=QuorumConfig(3, 3, 2, "sloppy"), keys=4, actions_max=10)
"""R = N, with no faults until the epilogue stops one of the five nodes."""
FULL_FRAMES = narrowed(
    gather_s=0.02,
    links=LinkQuality(loss=0.2),
    latency_s=(0.0001, 0.1),
    keys=4,
    clients=10,
    think_s=0.02,
    timeout_s=4.0,
    actions={Action.GET: 2, Action.OVERWRITE: 2, Action.BLIND: 1},
    actions_max=200,
)
"""Many clients send batched requests, and links drop messages."""
DARK_CENTERS = narrowed(
    nodes=6,
    centers="aaabbb",
    replicas={"a": 2, "b": 2},
    quorum=QuorumConfig(4, 3, 3, "sloppy"),
    faults={Fault.DARK: 2, Fault.KILL: 2},
)
"""Data center outages. Each data center has two replicas and one fallback node."""
STRICT_CENTERS = narrowed(
    nodes=6,
    centers="aaabbb",
    replicas={"a": 3, "b": 3},
    quorum=QuorumConfig(6, 4, 4, "strict"),
    links=LinkQuality(loss=0.1),
)
"""Three replicas in each of two data centers, on links that drop messages."""


@dataclass(frozen=True)
class Case:
    """A mutant, the conditions that expose it, and the invariants that it may violate."""

    variant: Variant
    breaks: set[int]
    start: int = 0
    """A seed that exposes the mutant."""
    circumstances: Circumstances = as_drawn

    @property
    def seeds(self) -> range:
        """The seeds to try. Using a range tolerates changes in the nodes' timing."""
        return range(self.start, self.start + SEEDS)

    def __str__(self) -> str:
        return self.variant.__name__


CASES = [
    Case(mutants.actor_without_epoch, {2}, 2),
    Case(mutants.copies_of_an_old_disk_keep_their_actor, {2}, 51, BACKUPS),
    Case(mutants.clock_without_detached_dots, {4}),
    Case(mutants.context_widened_around_an_existing_dot, {1}),
    Case(mutants.delete_drops_the_row, {2, 8, 19}),
    Case(mutants.write_quorum_counts_a_node_twice, {19}, 2, DOUBLES),
    Case(mutants.merge_keeps_one_sibling, {1}),
    Case(mutants.answer_before_the_commit, {2, 19}, 17, DEATHS),
    Case(mutants.retry_mints_again, {4, 20}, 23, PAUSES),
    Case(mutants.one_dot_of_a_request_ends_alone, {8}, 2, LOST_COORDINATORS),
    Case(mutants.requests_are_forgotten_at_once, {8}, 2, LOST_COORDINATORS),
    Case(mutants.cap_takes_the_oldest_requests, {8}, 2, LOST_COORDINATORS),
    Case(mutants.cap_evicts_retried_requests, {8}, 2, LOST_COORDINATORS),
    Case(mutants.late_requests_are_served, {20}, 0, PAUSES),
    Case(mutants.repeated_forward_is_served_again, {6, 20, 21}, 1, LATE_DOUBLES),
    Case(mutants.damaged_copy_counts_as_absence, {10}, 2, UNREAD_DAMAGE),
    Case(mutants.miss_of_a_stand_in_counts_as_absence, {10}, 31, STAND_INS),
    Case(mutants.hint_is_deleted_when_sent, {15}, 1),
    Case(mutants.stand_in_keeps_no_hint, {1, 7, 19}, 34, STAND_INS),
    Case(mutants.blocking_read_trusts_r_answers, {11}, 5, R_ONE),
    Case(mutants.replacement_without_a_mark, {1, 4, 8}, 87, RACES),
    Case(mutants.replacement_supersedes_for_good, {0, 1, 4}, 1, RACES),
    Case(mutants.overwrite_trusts_its_own_copy, {6, 8}, 36, RACES),
    Case(mutants.overwrite_gives_up_asking_too_early, {8}, 0, R_OUT_OF_REACH),
    Case(mutants.what_replaced_a_damaged_copy_counts, {10}, 162, DAMAGE),
    Case(mutants.restored_backup_is_taken_for_a_crash, {1, 2, 10, 23}, 4, BACKUPS),
    Case(mutants.old_disk_is_not_screened, {8}, 1, FORGOTTEN),
    Case(mutants.new_owner_never_heard_of_forgotten_keys, {8}, 0, FORGOTTEN),
    Case(mutants.batch_is_all_of_one_kind, {6, 8, 10}, 4, FULL_FRAMES),
    Case(mutants.stand_in_of_another_center, {19}, 0, DARK_CENTERS),
    Case(mutants.relay_answers_before_it_stores, {7, 10, 19}, 0, STRICT_CENTERS),
    Case(mutants.each_is_a_majority_of_all, {10, 19}, 0, STRICT_CENTERS),
]


@pytest.mark.parametrize("case", CASES, ids=str)
def test_the_checkers_catch_a_broken_variant(case: Case, monkeypatch: pytest.MonkeyPatch) -> None:
    case.variant(monkeypatch)
    for seed in case.seeds:
        violation = run_seed(seed, tamper=case.circumstances).violation
        if violation is not None:
            assert violation.number in case.breaks, violation
            return
    raise AssertionError(f"mutant {case} survived {SEEDS} seeds")


@pytest.mark.parametrize("waits", [True, False])
def test_a_client_that_does_not_wait_for_a_dead_forwarder_loses_a_later_write(
    waits: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The forwarded put arrives late, and no replica sees the retry. Seeds rarely reach this."""
    if not waits:
        monkeypatch.setattr(clients, "outlives_its_node", lambda _: False)
    run = Simulation(FORWARDS(draw_options(0)))
    replicas = run.owners_of(b"k1")
    (forwarder,) = run.hosts.keys() - replicas
    run.set_cuts(set(permutations(replicas, 2)))
    run.network.quality.update(
        {(forwarder, replica): LinkQuality(delay_s=0.3) for replica in replicas}
    )
    run.time.at(0.6, lambda: run.kill(forwarder))
    run.play()
    assert (run.violation and run.violation.number) == (None if waits else 22), run.violation


def test_every_broken_variant_has_its_case() -> None:
    functions = [function for _, function in getmembers(mutants, isfunction)]
    defined = {function for function in functions if function.__module__ == mutants.__name__}
    assert {case.variant for case in CASES} == defined


CONTROLS = {case.circumstances: case for case in CASES if case.circumstances is not as_drawn}
"""The last case of each profile. `test_simulation_seeds.py` covers the default options."""


@pytest.mark.parametrize("case", CONTROLS.values(), ids=str)
def test_an_unbroken_cluster_breaks_no_promise_under_the_same_circumstances(case: Case) -> None:
    assert run_seed(case.start, tamper=case.circumstances).violation is None
