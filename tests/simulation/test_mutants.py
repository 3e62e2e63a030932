"""The oracle catches every deliberately broken variant, most of them in one run.

Where a mistake needs rare circumstances, the options of the runs are narrowed to them; then a few
seeds do, and the test stays quick. An unbroken cluster under the same options breaks no promise.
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
from tests.simulation import mutants as variants
from tests.simulation.mutants import Variant
from tests.simulation.options import TIMING, Action, Fault, Options, draw_options
from tests.simulation.seeds import run_seed
from tests.simulation.simulation import Simulation
from tests.simulation.world import clients

SEEDS = 40
Circumstances = Callable[[Options], Options]


def as_drawn(options: Options) -> Options:
    """What the seed says."""
    return options


def three_nodes(options: Options, **changes: object) -> Options:
    """A small, strict cluster without faults, to be given some, and busy with one key."""
    settled: dict[str, object] = {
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
    small = replace(options, **{**settled, **changes})  # type: ignore[arg-type]
    return replace(small, doors=tuple(small.names))


def narrowed(**changes: object) -> partial[Options]:
    """The same, but for what is said here."""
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
"""One record of one disk is damaged again and again, while links are cut."""
UNREAD_DAMAGE = narrowed(
    quorum=QuorumConfig(3, 1, 2, "strict"),
    expendable=("n1",),
    faults={Fault.BIT_FLIP: 1},
    actions={Action.GET: 3, Action.OVERWRITE: 1},
)
"""The same without cuts, and R=1 reads meet it."""
BACKUPS = narrowed(
    expendable=("n1",),
    faults={Fault.RESTORE: 3, Fault.REBOOT: 1},
    actions={Action.BLIND: 1, Action.OVERWRITE: 1},
)
"""One disk is put back to an older state, and its copies coordinate again."""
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
"""Tombstones are reaped, a member leaves, and a disk goes back to before the deletes."""
DEATHS = narrowed(faults={Fault.KILL: 1}, fault_interval_s=0.1)
"""Processes die at every step of a turn."""
DOUBLES = narrowed(
    quorum=QuorumConfig(3, 2, 3, "strict"),
    links=LinkQuality(loss=0.1, duplicates=0.3, straggle_s=0.02),
)
"""W = N, on links that repeat and lose."""
LATE_DOUBLES = narrowed(
    nodes=5,
    links=LinkQuality(duplicates=0.3, straggle_s=1.9),
    latency_s=(0.0005, 0.002),
    timeout_s=4.0,
    actions={Action.BLIND: 1, Action.GET: 1},
)
"""Five nodes, so that requests are forwarded, on links that repeat after a long while."""
PAUSES = narrowed(faults={Fault.PAUSE: 1}, actions={Action.OVERWRITE: 1, Action.BLIND: 1})
"""Nodes are stopped for longer than their clients wait."""
LOST_COORDINATORS = narrowed(
    faults={Fault.PARTITION: 3, Fault.KILL: 1},
    actions={Action.OVERWRITE: 2, Action.BLIND: 2, Action.DELETE: 2},
    requests_kept=1,
)
"""Coordinators are cut off from the others, though not from their clients, which ask again; and
records remember few requests."""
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
"""R = W = 1, and one node that does not own the key."""
RACES = narrowed(
    latency_s=(0.0001, 0.1),
    think_s=0.02,
    actions={Action.OVERWRITE: 3, Action.DELETE: 1, Action.READ_MODIFY_WRITE: 1},
)
"""Overwrites and deletes of one key meet the replicas in every order."""
STAND_INS = narrowed(
    nodes=5,
    quorum=QuorumConfig(3, 2, 2, "sloppy"),
    expendable=("n1",),
    faults={Fault.KILL: 1, Fault.WIPE: 1, Fault.PARTITION: 2},
)
"""A sloppy cluster of five that is cut and loses processes, and one disk."""
R_OUT_OF_REACH = narrowed(nodes=5, quorum=QuorumConfig(3, 3, 2, "sloppy"), keys=4, actions_max=10)
"""Nothing happens until the last act: then one of five nodes is stopped, and R = N."""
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
"""Many clients, whose requests travel several in a frame, and links that lose messages."""
DARK_CENTERS = narrowed(
    nodes=6,
    centers="aaabbb",
    replicas={"a": 2, "b": 2},
    quorum=QuorumConfig(4, 3, 3, "sloppy"),
    faults={Fault.DARK: 2, Fault.KILL: 2},
)
"""Centers that go dark, with two copies in each and a node to stand in."""
STRICT_CENTERS = narrowed(
    nodes=6,
    centers="aaabbb",
    replicas={"a": 3, "b": 3},
    quorum=QuorumConfig(6, 4, 4, "strict"),
    links=LinkQuality(loss=0.1),
)
"""Three copies in each of two centers, on links that lose messages."""


@dataclass(frozen=True)
class Case:
    """A variant, where it shows, and what it breaks."""

    variant: Variant
    breaks: set[int]
    start: int = 0
    """A seed that shows it."""
    circumstances: Circumstances = as_drawn

    @property
    def seeds(self) -> range:
        """One of these shows it, also when the node does other things at other times."""
        return range(self.start, self.start + SEEDS)

    def __str__(self) -> str:
        return self.variant.__name__


CASES = [
    Case(variants.actor_without_epoch, {2}, 2),
    Case(variants.copies_of_an_old_disk_keep_their_actor, {2}, 51, BACKUPS),
    Case(variants.clock_without_detached_dots, {4}),
    Case(variants.context_widened_around_an_existing_dot, {1}),
    Case(variants.delete_drops_the_row, {2, 8, 19}),
    Case(variants.write_quorum_counts_a_node_twice, {19}, 2, DOUBLES),
    Case(variants.merge_keeps_one_sibling, {1}),
    Case(variants.answer_before_the_commit, {2, 19}, 17, DEATHS),
    Case(variants.retry_mints_again, {4, 20}, 23, PAUSES),
    Case(variants.one_dot_of_a_request_ends_alone, {8}, 2, LOST_COORDINATORS),
    Case(variants.requests_are_forgotten_at_once, {8}, 2, LOST_COORDINATORS),
    Case(variants.cap_takes_the_oldest_requests, {8}, 2, LOST_COORDINATORS),
    Case(variants.cap_evicts_retried_requests, {8}, 2, LOST_COORDINATORS),
    Case(variants.late_requests_are_served, {20}, 0, PAUSES),
    Case(variants.repeated_forward_is_served_again, {6, 20, 21}, 1, LATE_DOUBLES),
    Case(variants.damaged_copy_counts_as_absence, {10}, 2, UNREAD_DAMAGE),
    Case(variants.miss_of_a_stand_in_counts_as_absence, {10}, 31, STAND_INS),
    Case(variants.hint_is_deleted_when_sent, {15}, 1),
    Case(variants.stand_in_keeps_no_hint, {1, 7, 19}, 34, STAND_INS),
    Case(variants.blocking_read_trusts_r_answers, {11}, 5, R_ONE),
    Case(variants.replacement_without_a_mark, {1, 4, 8}, 87, RACES),
    Case(variants.replacement_supersedes_for_good, {0, 1, 4}, 1, RACES),
    Case(variants.overwrite_trusts_its_own_copy, {6, 8}, 36, RACES),
    Case(variants.overwrite_gives_up_asking_too_early, {8}, 0, R_OUT_OF_REACH),
    Case(variants.what_replaced_a_damaged_copy_counts, {10}, 162, DAMAGE),
    Case(variants.restored_backup_is_taken_for_a_crash, {1, 2, 10, 23}, 4, BACKUPS),
    Case(variants.old_disk_is_not_screened, {8}, 1, FORGOTTEN),
    Case(variants.new_owner_never_heard_of_forgotten_keys, {8}, 0, FORGOTTEN),
    Case(variants.batch_is_all_of_one_kind, {6, 8, 10}, 4, FULL_FRAMES),
    Case(variants.stand_in_of_another_center, {19}, 0, DARK_CENTERS),
    Case(variants.relay_answers_before_it_stores, {7, 10, 19}, 0, STRICT_CENTERS),
    Case(variants.each_is_a_majority_of_all, {10, 19}, 0, STRICT_CENTERS),
]


@pytest.mark.parametrize("case", CASES, ids=str)
def test_the_checkers_catch_a_broken_variant(case: Case, monkeypatch: pytest.MonkeyPatch) -> None:
    case.variant(monkeypatch)
    for seed in case.seeds:
        violation = run_seed(seed, tamper=case.circumstances).violation
        if violation is not None:
            assert violation.number in case.breaks, violation
            return
    raise AssertionError(f"{case} passed {SEEDS} seeds")


@pytest.mark.parametrize("waits", [True, False])
def test_a_client_that_does_not_wait_for_a_dead_forwarder_loses_a_later_write(
    waits: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Seeds meet this too rarely: what it forwarded arrives late, and owners hear of no retry."""
    if not waits:
        monkeypatch.setattr(clients, "outlives_its_node", lambda _: False)
    run = Simulation(FORWARDS(draw_options(0)))
    owners = run.owners_of(b"k1")
    (forwarder,) = run.hosts.keys() - owners
    run.set_cuts(set(permutations(owners, 2)))
    run.network.quality.update({(forwarder, one): LinkQuality(delay_s=0.3) for one in owners})
    run.time.at(0.6, lambda: run.kill(forwarder))
    run.play()
    assert (run.violation and run.violation.number) == (None if waits else 22), run.violation


def test_every_broken_variant_has_its_case() -> None:
    functions = [one for _, one in getmembers(variants, isfunction)]
    planted = {one for one in functions if one.__module__ == variants.__name__}
    assert {case.variant for case in CASES} == planted


CONTROLS = {case.circumstances: case for case in CASES if case.circumstances is not as_drawn}
"""The last case of each. `test_simulation_seeds.py` plays what the seeds say."""


@pytest.mark.parametrize("case", CONTROLS.values(), ids=str)
def test_an_unbroken_cluster_breaks_no_promise_under_the_same_circumstances(case: Case) -> None:
    assert run_seed(case.start, tamper=case.circumstances).violation is None
