"""The mutants that the simulation must catch, and the conditions under which it looks for them.

If a mutant shows only under rare conditions, a profile overrides the options to create them, so
that a few seeds are enough. The bugs of earlier releases get no such help.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import msgspec
import pytest

from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.config import QuorumConfig, RepairConfig
from tests.simulation import mutants, released_bugs
from tests.simulation.crdt import mutants as crdt_mutants
from tests.simulation.linearizable import mutants as paxos_mutants
from tests.simulation.mutants import Mutant
from tests.simulation.options import TIMING, Action, Fault, Options, draw_options
from tests.simulation.seeds import run_options
from tests.simulation.world.keys import Kind
from tests.simulation.world.violation import Violation

PINS_FILE = Path(__file__).with_name("mutant_seeds.json")
Profile = Callable[[Options], Options]


def default_profile(options: Options) -> Options:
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
        "centers": "",
        "replicas": {},
        "kinds": {Kind.PLAIN: 1},
        "transfers": {},
        "limits": {},
        "constants": {},
        "ttl_share": 0.0,
        "batch_share": 0.0,
        "via_share": 0.0,
        "reconnect_share": 1.0,
        "client_skew_ms": 0,
        "starts_partitioned": False,
        "durability": "os",
        "focus": "",
        "linger_s": 0.0,
        "awake_s": 0.0,
        "slow_motion_s": 0.0,
    }
    return replace(options, **{**defaults, **changes})  # type: ignore[arg-type]


def make_profile(**changes: object) -> partial[Options]:
    """Return a profile that applies `changes` on top of `three_nodes`."""
    return partial(three_nodes, **changes)


CORRUPTION = make_profile(
    expendable=("n1",),
    faults={Fault.BIT_FLIP: 1},
    fault_interval_s=0.03,
    links=LinkQuality(loss=0.1, stragglers=0.4, straggle_s=0.3),
    latency_s=(0.0005, 0.002),
    think_s=0.02,
    timeout_s=0.6,
    actions={Action.GET: 3, Action.BLIND: 1},
    actions_max=200,
    clients=8,
    via_share=1.0,
    reconnect_share=0.0,
)
"""A record on one disk is corrupted repeatedly, on links that drop and delay messages."""
CORRUPTION_WITH_R_ONE = make_profile(
    quorum=QuorumConfig(3, 1, 2, "strict"),
    expendable=("n1",),
    faults={Fault.BIT_FLIP: 1},
    actions={Action.GET: 3, Action.OVERWRITE: 1},
)
"""A record on one disk is corrupted repeatedly and read with R = 1. No links are cut."""
BACKUPS = make_profile(
    expendable=("n1",),
    faults={Fault.RESTORE: 3, Fault.REBOOT: 1},
    actions={Action.BLIND: 1, Action.OVERWRITE: 1},
)
"""One disk is restored from a backup, and its node then coordinates more writes."""
RESTORE_AFTER_REAP = make_profile(
    nodes=4,
    expendable=("n2",),
    faults={Fault.RESTORE: 1, Fault.JOIN: 1, Fault.LEAVE: 1},
    fault_interval_s=5.0,
    timing=msgspec.structs.replace(TIMING, hint_ttl_ms=1_000),
    repair=RepairConfig(
        compare_interval_ms=1_000, recheck_pause_ms=500, reap_grace_ms=7_500, reap_interval_ms=500
    ),
    keys=3,
    actions_max=10,
)
"""Tombstones are reaped, a member leaves, and a disk is restored to before the deletes."""
LONE_CLOCK = make_profile(faults={Fault.LONE_CLOCK: 1}, fault_interval_s=1.0, ttl_share=0.6)
"""One host's clock is off by a day while one node is down and another restarts."""
SLEEPS = make_profile(awake_s=1.0, ttl_share=0.6)
"""The machine sleeps repeatedly."""
CRASHES = make_profile(faults={Fault.KILL: 1}, fault_interval_s=0.1)
"""Processes crash at every step of a turn."""
REBOOTS = make_profile(durability="fsync", faults={Fault.REBOOT: 1}, via_share=0.8)
"""One host at a time loses power, usually between sending its writes and syncing them."""
POWER_FAILURES = partial(REBOOTS, faults={Fault.POWER_FAILURE: 1}, fault_interval_s=1.0)
"""All hosts lose power while some of them are syncing."""
DUPLICATES = make_profile(
    quorum=QuorumConfig(3, 2, 3, "strict"),
    links=LinkQuality(loss=0.1, duplicates=0.3, straggle_s=0.02),
)
"""W = N, on links that duplicate and drop messages."""
LATE_DUPLICATES = make_profile(
    nodes=5,
    links=LinkQuality(duplicates=0.3, straggle_s=1.9),
    latency_s=(0.0005, 0.002),
    timeout_s=4.0,
    actions={Action.BLIND: 1, Action.GET: 1},
)
"""Five nodes, so that requests are forwarded, on links that deliver duplicates late."""
PAUSES = make_profile(
    faults={Fault.PAUSE: 1, Fault.CLIENT_LINK: 2},
    actions={Action.OVERWRITE: 1, Action.BLIND: 1},
    timeout_s=4.0,
    reconnect_share=0.3,
)
"""Nodes are paused and responses are lost, so that clients retry seconds later."""
ISOLATED_COORDINATORS = make_profile(
    quorum=QuorumConfig(3, 1, 1, "strict"),
    faults={Fault.PARTITION: 1, Fault.CLIENT_LINK: 2},
    fault_interval_s=0.1,
    latency_s=(0.0005, 0.002),
    clients=8,
    keys=2,
    actions={Action.OVERWRITE: 1, Action.BLIND: 2},
    requests_kept=1,
)
"""Coordinators are partitioned from their peers, and clients retry. Records keep few IDs."""
FREQUENT_TRIMS = partial(ISOLATED_COORDINATORS, constants={"TRIM_INTERVAL": 1})
"""The same, and a log is trimmed as soon as it can lose one ID."""
R_ONE = make_profile(
    quorum=QuorumConfig(3, 1, 1, "strict"),
    latency_s=(0.0001, 0.1),
    think_s=0.005,
    actions={Action.BLOCKING_GET: 3, Action.OVERWRITE: 1},
)
"""R = W = 1 and slow links: replicas differ most of the time."""
RACES = make_profile(
    latency_s=(0.0001, 0.1),
    think_s=0.02,
    keys=3,
    clients=8,
    actions_max=40,
    via_share=1.0,
    reconnect_share=0.0,
    actions={Action.OVERWRITE: 3, Action.DELETE: 1, Action.READ_MODIFY_WRITE: 1},
)
"""Overwrites and deletes of a key reach the replicas in every order."""
FALLBACKS = make_profile(
    nodes=5,
    quorum=QuorumConfig(3, 2, 2, "sloppy"),
    expendable=("n1",),
    faults={Fault.KILL: 1, Fault.WIPE: 1, Fault.PARTITION: 2},
)
"""Five nodes with sloppy quorums, network partitions, crashes and one wiped disk."""
R_OUT_OF_REACH = make_profile(
    nodes=5, quorum=QuorumConfig(3, 3, 2, "sloppy"), keys=4, actions_max=1
)
"""R = N, with no faults until the epilogue stops one of the five nodes."""
FULL_FRAMES = make_profile(
    batch_share=1.0,
    via_share=0.5,
    links=LinkQuality(loss=0.2),
    latency_s=(0.0001, 0.1),
    keys=4,
    clients=4,
    think_s=0.02,
    timeout_s=4.0,
    actions={Action.GET: 2, Action.OVERWRITE: 2, Action.BLIND: 1},
    actions_max=200,
)
"""Many clients send batched requests, and links drop messages."""
DC_OUTAGES = make_profile(
    nodes=6,
    centers="aaabbb",
    replicas={"a": 2, "b": 2},
    quorum=QuorumConfig(4, 3, 3, "sloppy"),
    faults={Fault.DC_OUTAGE: 2, Fault.KILL: 2},
)
"""Data center outages. Each data center has two replicas and one fallback node."""
STRICT_DCS = make_profile(
    nodes=6,
    centers="aaabbb",
    replicas={"a": 3, "b": 3},
    quorum=QuorumConfig(6, 4, 4, "strict"),
    links=LinkQuality(loss=0.1),
)
"""Three replicas in each of two data centers, on links that drop messages."""
UPDATES = make_profile(
    kinds={Kind.COUNTER: 1},
    faults={Fault.PARTITION: 1, Fault.PAUSE: 1, Fault.KILL: 1},
    via_share=0.8,
    actions_max=40,
)
"""Several nodes increment a counter during network partitions, pauses and crashes."""
WEAK_UPDATES = partial(UPDATES, kinds={Kind.SET: 1}, quorum=QuorumConfig(3, 1, 1, "sloppy"))
"""The same faults, on a set with R = W = 1."""
PROPOSERS = make_profile(
    kinds={Kind.REGISTER: 1, Kind.SEQUENCE: 1},
    faults={Fault.PARTITION: 1, Fault.CLIENT_LINK: 1},
    via_share=0.6,
    think_s=0.005,
    actions_max=40,
)
"""Several nodes propose writes to the same linearizable keys."""


@dataclass(frozen=True)
class Case:
    """A mutant, the conditions that expose it, and the invariants that it may violate."""

    mutant: Mutant
    invariants: set[int]
    profile: Profile = default_profile
    needs: Callable[[Options], object] = lambda options: True
    """A condition without which a seed cannot catch the mutant. It only saves time."""
    seeds_max = 2000

    def options(self, seed: int) -> Options:
        return self.profile(draw_options(seed))

    def search(self, pinned: int | None) -> tuple[int, Violation] | None:
        """Return a seed that catches the mutant: `pinned` if it does, or else the lowest one."""
        seeds = sorted(range(self.seeds_max), key=lambda seed: seed != pinned)
        with pytest.MonkeyPatch.context() as patch:
            self.mutant(patch)
            for options in filter(self.needs, map(self.options, seeds)):
                violation = run_options(options).violation
                if violation is not None and violation.number in self.invariants:
                    return options.seed, violation
        return None

    def __str__(self) -> str:
        return self.mutant.__name__


def read_pins() -> dict[str, int]:
    """Return the seed that last caught each mutant."""
    return json.loads(PINS_FILE.read_text())


def prunes(options: Options) -> bool:
    return options.clock_entries < 100


def has_fallbacks(options: Options) -> bool:
    has_spare_nodes = options.nodes > options.quorum.n or Fault.JOIN in options.faults
    return has_spare_nodes and options.quorum.mode == "sloppy" and Kind.PLAIN in options.kinds


def with_focus(name: str) -> Profile:
    """Give every seed a focus, for a mutant that too few of the drawn ones would catch."""
    return lambda options: draw_options(options.seed, [name])


def has_focus(name: str) -> Callable[[Options], bool]:
    return lambda options: options.focus == name


CASES = [
    Case(mutants.actor_without_epoch, {2}, BACKUPS),
    Case(mutants.restored_records_keep_their_actor, {2}, BACKUPS),
    Case(mutants.clock_without_detached_dots, {4}),
    Case(mutants.context_widened_without_new_dot, {1}),
    Case(mutants.delete_skips_tombstone, {2, 8, 19}),
    Case(mutants.write_quorum_counts_a_node_twice, {19}, DUPLICATES),
    Case(mutants.merge_keeps_one_sibling, {1}),
    Case(mutants.response_sent_before_commit, {2, 19}, CRASHES),
    Case(mutants.replica_acks_before_its_sync, {1, 19}, REBOOTS),
    Case(mutants.keys_keep_their_actor_after_power_failure, {1, 2}, POWER_FAILURES),
    Case(
        mutants.counters_keep_their_actor_after_power_failure,
        {2, 31},
        partial(REBOOTS, kinds={Kind.COUNTER: 1}),
    ),
    Case(mutants.failed_sync_is_taken_for_a_kill, {1, 2}, partial(CRASHES, durability="fsync")),
    Case(mutants.retry_creates_new_version, {4, 20}, PAUSES),
    Case(mutants.other_attempts_not_superseded, {8}, ISOLATED_COORDINATORS),
    Case(mutants.only_latest_request_id_kept, {8}, ISOLATED_COORDINATORS),
    Case(mutants.cap_evicts_without_raising_floor, {8}, ISOLATED_COORDINATORS),
    Case(mutants.cap_evicts_retried_requests, {8}, ISOLATED_COORDINATORS),
    Case(mutants.log_is_trimmed_before_it_is_stable, {8}, FREQUENT_TRIMS),
    Case(mutants.expired_requests_are_served, {20}, PAUSES),
    Case(mutants.duplicate_forward_is_served_again, {6, 20, 21}, LATE_DUPLICATES),
    Case(mutants.corrupt_record_counts_as_absent, {10}, CORRUPTION_WITH_R_ONE),
    Case(mutants.fallback_miss_counts_as_absent, {10}, FALLBACKS),
    Case(mutants.hint_is_deleted_when_sent, {15}),
    Case(
        mutants.unreadable_record_loses_its_hint,
        {7},
        partial(FALLBACKS, faults={Fault.PARTITION: 1, Fault.READ_ERROR: 1}),
    ),
    Case(mutants.fallback_stores_no_hint, {1, 7, 19}, FALLBACKS),
    Case(mutants.blocking_read_repairs_only_r_replicas, {11}, R_ONE),
    Case(mutants.replacement_dot_is_unmarked, {1, 4, 8}, RACES),
    Case(mutants.replacement_supersedes_permanently, {0, 1, 4}, RACES),
    Case(
        mutants.overwrite_ignores_other_replicas,
        {6, 8},
        partial(RACES, keys=8, links=LinkQuality(loss=0.2)),
    ),
    Case(mutants.overwrite_stops_reading_too_early, {8}, R_OUT_OF_REACH),
    Case(mutants.repaired_record_is_trusted_immediately, {10}, CORRUPTION),
    Case(mutants.restored_backup_treated_as_restart, {1, 2, 10, 23}, BACKUPS),
    Case(mutants.stale_disk_is_not_checked, {8}, RESTORE_AFTER_REAP),
    Case(mutants.new_replica_lacks_reap_watermark, {8}, RESTORE_AFTER_REAP),
    Case(mutants.shared_actor_proves_no_reap, {8}, RESTORE_AFTER_REAP),
    Case(mutants.clock_follows_the_nodes_it_hears, {28}, LONE_CLOCK),
    Case(mutants.restarted_node_trusts_its_clock, {28}, LONE_CLOCK),
    Case(mutants.sleep_is_taken_for_a_clock_step, {28}, SLEEPS),
    Case(mutants.batch_ack_ignores_exceptions, {6, 8, 10}, FULL_FRAMES),
    Case(
        mutants.batched_put_ignores_its_context,
        {4, 6, 8},
        partial(FULL_FRAMES, actions={Action.GET: 1, Action.READ_MODIFY_WRITE: 2}),
    ),
    Case(
        mutants.grace_period_runs_from_the_expiry,
        {8},
        partial(RESTORE_AFTER_REAP, ttl_share=1.0),
    ),
    Case(mutants.replacement_dot_loses_the_expiry, {2}, partial(RACES, ttl_share=1.0)),
    Case(mutants.batched_get_shows_expired_values, {27}, partial(FULL_FRAMES, ttl_share=1.0)),
    Case(mutants.fallback_from_another_dc, {19}, DC_OUTAGES),
    Case(mutants.relay_acks_before_storing, {7, 10, 19}, STRICT_DCS),
    Case(mutants.each_level_counts_global_majority, {10, 19}, STRICT_DCS),
    Case(mutants.sender_reads_only_its_first_span, {45}),
    Case(mutants.differing_hash_counts_as_a_match, {45}),
    Case(mutants.unbuilt_range_has_a_hash, {45}),
    Case(mutants.hashes_replace_a_silent_sender, {45}),
    Case(crdt_mutants.increment_folds_other_subtotals, {31}, UPDATES),
    Case(crdt_mutants.retried_update_is_applied_again, {31}, UPDATES),
    Case(crdt_mutants.add_keeps_an_existing_dot, {32}, WEAK_UPDATES),
    Case(paxos_mutants.accept_ignores_promises, {29, 30, 31}, PROPOSERS),
    Case(paxos_mutants.ballot_is_promised_twice, {29, 30, 31}, PROPOSERS),
    Case(
        paxos_mutants.unchosen_value_is_reported,
        {29, 30},
        partial(PROPOSERS, kinds={Kind.REGISTER: 1}),
    ),
    Case(paxos_mutants.retry_is_applied_again, {29, 30, 31}, PROPOSERS),
    Case(paxos_mutants.outbid_write_is_applied_again, {29, 30, 31}, PROPOSERS),
    Case(paxos_mutants.proposed_write_is_reported_as_rejected, {29, 30, 31}, PROPOSERS),
    Case(paxos_mutants.batches_bypass_paxos, {29, 30}, partial(PROPOSERS, batch_share=0.8)),
    Case(
        released_bugs.lost_member_serves_again,
        {40},
        needs=lambda options: Fault.LOSE in options.faults,
    ),
    Case(
        released_bugs.force_removal_asks_a_waiting_node,
        {41},
        needs=lambda options: Fault.LEAVE in options.faults,
    ),
    Case(released_bugs.pruned_actor_mints_again, {1, 2}, needs=prunes),
    Case(released_bugs.hard_cap_prunes_needed_entries, {4, 8}, needs=prunes),
    Case(released_bugs.backup_ignores_unreachable_fallbacks, {34}, needs=has_fallbacks),
    Case(released_bugs.client_returns_to_a_node_that_resets, {35}),
    Case(released_bugs.topology_response_proves_health, {35}),
    Case(
        released_bugs.queueing_uses_up_the_replica_timeout,
        {36},
        needs=lambda options: options.linearizable and options.is_fault_free,
    ),
    Case(
        released_bugs.loads_never_prune,
        {37},
        needs=lambda options: prunes(options) and Kind.MIXED in options.kinds,
    ),
    Case(
        released_bugs.disk_check_trusts_a_future_watermark,
        {1, 43},
        needs=lambda options: Fault.CLOCK_JUMP in options.faults,
    ),
    Case(released_bugs.unfinished_clock_gc_raises_the_watermark, {1}, needs=has_focus("restore")),
    Case(released_bugs.disk_check_keeps_no_copy, {44}, needs=has_focus("restore")),
    Case(released_bugs.empty_replicas_vouch_for_deletes, {1}, needs=has_focus("restore")),
    Case(released_bugs.suspected_disk_is_no_witness, {8}, needs=has_focus("restore")),
    Case(released_bugs.old_copies_clear_each_other, {8}, needs=has_focus("restore")),
    Case(released_bugs.unverified_key_disqualifies_a_witness, {8}, needs=has_focus("restore")),
    Case(released_bugs.copy_of_a_single_node_is_not_checked, {8}, needs=has_focus("restore")),
    Case(released_bugs.one_replica_means_no_witness, {8}, needs=has_focus("restore")),
    Case(released_bugs.former_replica_clears_records, {8}, needs=has_focus("restore")),
    Case(paxos_mutants.recovery_chooses_by_revision, {29, 30, 38}, needs=has_focus("key-votes")),
    Case(mutants.leaving_node_drops_undelivered_records, {15, 26}, profile=with_focus("handoff")),
    Case(
        released_bugs.rebuild_counts_a_source_that_skipped_the_range,
        {10, 24, 34},
        needs=has_focus("streaming"),
    ),
    Case(
        released_bugs.full_node_refuses_to_send_records,
        {42},
        needs=lambda options: Fault.DISK_FULL in options.faults,
    ),
]
