"""`ClusterView`, an immutable snapshot of what the dashboard knows about a cluster.

A view stores each node's latest response. Values that combine those responses, such as `liveness`
and `faults`, are computed on first use and cached for that view.

`NodeView` holds first-hand facts from a node's process and its responses, whereas
`ClusterView.liveness` holds the nodes' gossip state about each other. `ClusterView.assessment`
combines the two into one `Condition` per node.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from functools import cached_property, reduce
from itertools import chain, combinations, pairwise
from operator import add, attrgetter
from typing import NamedTuple

import msgspec

from kvctl.analysis.cluster_view.event_sequence import EventPosition
from kvctl.analysis.cluster_view.observation import (
    AutoscaleReport,
    ConflictScan,
    DeclaredNode,
    DivergenceReport,
    DivergentKeys,
    NodeResponse,
    OperationObservation,
    ProcessStatus,
)
from kvctl.analysis.timeline.failure_periods import Span
from kvctl.engine.node_selectors import nodes_by_zone
from kvctl.engine.problems import Problem
from kvctl.engine.reports import DEAD, PAUSED, STOPPED, UNRESPONSIVE, responding_state
from kvctl.health.assessment import Assessment, assess
from kvctl.health.evidence import NOT_POLLED, Layout, build_evidence
from kvctl.processes.client_load import SILENCE_MS, LoadSource, Outcomes
from kvctl_node.config import QuorumConfig
from kvctl_node.config.sections import TimingConfig
from kvctl_node.protocol.admin_messages import ChangesAnswer, ComparisonRow, HintQueueRow
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.link_fault import LinkFault, merge_fault_reports
from kvctl_node.protocol.request_counts import RequestCounts
from kvctl_node.protocol.status import MemberBelief, NodeSnapshot
from kvctl_node.ring.partition_map import PartitionMap

HISTORY_MAX = 32
"""Maximum number of samples for a sparkline."""
LOAD_MAX = 400
"""Maximum number of load samples for a node or a run: five minutes, including early polls."""
STALL_MS = 1000
"""How long a client must have waited without any success to count as stalled."""
STATE_CHANGES_MAX = 100
EVENTS_MAX = 2000
OPERATIONS_MAX = 32
_SILENT_STATES = {
    None: NOT_POLLED,
    ProcessStatus.RUNNING: UNRESPONSIVE,
    ProcessStatus.PAUSED: PAUSED,
    ProcessStatus.DEAD: DEAD,
    ProcessStatus.STOPPED: STOPPED,
}


class Onset(NamedTuple):
    """The time at which a fault or an outage began."""

    at_ms: int
    is_exact: bool = True
    """False if it was already in progress at `at_ms`, and its start is unknown."""


class RingChange(NamedTuple):
    """A rebalance, which may have taken several steps."""

    before: PartitionMap
    """The ring before the first step."""
    at_ms: int
    """The time of the latest step."""


class Rates(msgspec.Struct, frozen=True):
    """A node's per-second rates between its last two responses."""

    cpu_share: float = 0.0
    """CPU usage as a fraction of one core."""
    turns: float = 0.0
    messages: float = 0.0
    """Messages received from clients and peers."""


def sum_if_known[Figure: (int, Outcomes)](figures: Sequence[Figure | None]) -> Figure | None:
    """Return the sum of the figures, or None if there are none or any of them is missing."""
    known = [figure for figure in figures if figure is not None]
    return reduce(add, known) if known and len(known) == len(figures) else None


class LoadSample(msgspec.Struct, frozen=True):
    """The requests that were completed from `began_ms` to `at_ms`."""

    began_ms: int
    at_ms: int
    counts: RequestCounts
    is_estimate: bool = False
    """Whether the counts were extrapolated from a sample of the requests."""
    wrong: int = 0
    """The number of incorrect responses. Only a client's sample has this and the next fields."""
    p99_ms: float | None = None
    """The measured percentile, which takes the place of the histogram in `counts`."""
    oldest_waiting_ms: int = 0
    reads: Outcomes | None = None
    """None if the client did not record it, and likewise for the remaining fields."""
    writes: Outcomes | None = None
    stale: int | None = None
    p50_ms: float | None = None

    @classmethod
    def total(cls, span: Span, samples: Sequence[LoadSample]) -> LoadSample:
        """Return one sample for `span`, with the sum of the counts of `samples`."""
        return cls(
            *span,
            RequestCounts.total(sample.counts for sample in samples),
            is_estimate=any(sample.is_estimate and not sample.is_idle for sample in samples),
            wrong=sum(sample.wrong for sample in samples),
            reads=sum_if_known([sample.reads for sample in samples]),
            writes=sum_if_known([sample.writes for sample in samples]),
            stale=sum_if_known([sample.stale for sample in samples]),
        )

    @property
    def span(self) -> Span:
        return Span(self.began_ms, self.at_ms)

    @property
    def duration_ms(self) -> int:
        return self.at_ms - self.began_ms

    @property
    def failures(self) -> dict[str, int]:
        """The number of failures of each kind that occurred."""
        counts = self.counts
        by_kind = {"rejected": counts.rejected, "unknown": counts.unknown, "wrong": self.wrong}
        return {kind: count for kind, count in by_kind.items() if count}

    @property
    def failed(self) -> int:
        """The number of rejections, unknown outcomes and wrong responses."""
        return self.counts.rejected + self.counts.unknown + self.wrong

    @property
    def is_idle(self) -> bool:
        return not (self.counts.ok or self.failed)

    @property
    def is_stalled(self) -> bool:
        return not self.counts.ok and self.oldest_waiting_ms >= STALL_MS

    @property
    def is_disrupted(self) -> bool:
        return bool(self.failed) or self.is_stalled


class ClientRun(msgspec.Struct, frozen=True):
    """One run of `kvctl bench` or of the background traffic, as its clients have reported it."""

    source: LoadSource
    samples: tuple[LoadSample, ...] = ()
    """The samples of the workload, oldest first."""
    setup: tuple[Span, ...] = ()
    """The times at which the run was preloading, warming up, verifying or cleaning up."""
    reported_ms: int = 0
    has_ended: bool = False

    @property
    def is_in_setup(self) -> bool:
        """Whether the latest report was not about the workload."""
        return bool(self.setup) and self.setup[-1].ended_ms == self.reported_ms

    def is_silent(self, now_ms: int) -> bool:
        """Return whether the run has stopped reporting without ending, as when it is killed."""
        return not self.has_ended and now_ms - self.reported_ms > SILENCE_MS

    def is_running(self, now_ms: int) -> bool:
        return not (self.has_ended or self.is_silent(now_ms))

    @property
    def gaps(self) -> list[Span]:
        """The parts of the workload that have no sample, as when the run was suspended."""
        return [
            Span(earlier.at_ms, later.began_ms)
            for earlier, later in pairwise(self.samples)
            if earlier.at_ms < later.began_ms
        ]


class StateChange(NamedTuple):
    """A fault or a recovery that was observed directly, whether or not an event reports it."""

    at_ms: int
    node: str
    """The node whose process changed state, or "" for a link fault in the lab."""
    what: str
    """`exited`, `started`, `paused` or `resumed`. For a link fault, a short name or `heal`."""
    after_ms: int | None = None
    """The last poll that found the previous state, or None if `at_ms` is exact."""

    @property
    def is_recovery(self) -> bool:
        return self.what in ("started", "resumed", "heal")


class NodeView(msgspec.Struct, frozen=True, kw_only=True):
    """One node's configuration, latest response and recent history."""

    declared: DeclaredNode
    share: float = 0.0
    """The node's ring ownership, as a fraction of all range replicas."""
    process: ProcessStatus | None = None
    """The process state: None before the first poll, and `RUNNING` after a response."""
    answers: bool = False
    """Whether the node responded to the last poll."""
    version: str = ""
    """The kvctl version that the node runs, or "" if it matches the observer's."""
    seen_ms: int = 0
    """The time of the last poll result, whether it was a response or a timeout."""
    answer: NodeResponse = NodeResponse(0, "", 0.0, NodeSnapshot())
    """The latest response, or a placeholder with `at_ms` 0 if there has been none."""
    rtt_ms: float | None = None
    """The latest round-trip time that could be measured."""
    roots_changed_ms: int = 0
    """When the node's Merkle roots last changed between two consecutive polls, or 0."""
    rates: Rates = Rates()
    heartbeat_ages_ms: tuple[int | None, ...] = ()
    """Samples of the lowest heartbeat age that any peer reported for the node, oldest first.

    A sample is None if no peer was responding.
    """
    last_event: EventPosition | None = None
    load: tuple[LoadSample, ...] = ()
    """Load samples, oldest first."""

    @property
    def responded_ms(self) -> int:
        """The time of the latest response, or 0 if the node has never responded."""
        return self.answer.at_ms

    @property
    def snapshot(self) -> NodeSnapshot:
        """The status snapshot from the latest response."""
        return self.answer.snapshot

    @property
    def state(self) -> str:
        """The node's state as in `kvctl status`, or `NOT_POLLED`."""
        return responding_state(self.snapshot) if self.answers else _SILENT_STATES[self.process]


class HintQueueView(msgspec.Struct, frozen=True):
    """The queue of hints that one node stores for another."""

    holder: str
    told: tuple[tuple[int, HintQueueRow], ...]
    """The holder's timestamped reports, oldest first, from the first hint until the queue drains.
    """
    is_delivered: bool = False
    """Whether the holder's reports show that a delivery has emptied the queue."""

    @property
    def latest(self) -> HintQueueRow:
        """The holder's most recent report."""
        return self.told[-1][1]

    @property
    def at_ms(self) -> int:
        """The time of the most recent report."""
        return self.told[-1][0]

    @property
    def peak(self) -> tuple[int, HintQueueRow]:
        """The time and contents of the last report in which the queue was at its longest."""
        return max(reversed(self.told), key=lambda report: report[1].count)

    @property
    def drained_per_s(self) -> float:
        """The number of hints delivered per second since the peak."""
        since_ms, before = self.peak
        delivered = max(0, self.latest.delivered - before.delivered)
        return delivered * 1000 / max(1, self.at_ms - since_ms)

    @property
    def eta_s(self) -> float | None:
        """The estimated seconds until the queue is empty, or None if it is not draining."""
        return self.latest.count / self.drained_per_s if self.drained_per_s else None


class ClusterView(msgspec.Struct, frozen=True, kw_only=True, dict=True):
    """The observed state of a cluster."""

    cluster: str = ""
    cluster_id: str = ""
    """The ID that distinguishes this cluster from a purged one of the same name, or ""."""
    resets: int = 0
    """How often the cluster has been erased while it was observed."""
    at_ms: int = 0
    """Time of the latest observation."""
    ring: PartitionMap | None = None
    is_ring_placeholder: bool = False
    """Whether `ring` only approximates the nodes' shares, because no node has described it."""
    stable_ring: PartitionMap | None = None
    """The latest ring that a node has confirmed while no topology change was pending."""
    ring_change: RingChange | None = None
    """The latest rebalance that was observed from its start."""
    quorum: QuorumConfig = QuorumConfig()
    nodes: Mapping[str, NodeView] = {}
    """The nodes by name, in configuration order."""
    hints: Mapping[tuple[str, str], HintQueueView] = {}
    """The hint queues that were non-empty within the last minute, by (holder, target)."""
    merkle: Mapping[tuple[str, str], ComparisonRow] = {}
    """The latest anti-entropy exchange of each node pair, keyed by (initiator, peer)."""
    repairs: Mapping[tuple[str, str], ComparisonRow] = {}
    """Like `merkle`, but with the latest exchange that `is_notable`."""
    differences: Mapping[tuple[str, str], ComparisonRow] = {}
    """Like `merkle`, but with the latest exchange that ended and had found differing keys."""
    operations: tuple[OperationObservation, ...] = ()
    """The most recent operations, oldest first."""
    events: tuple[NodeEvent, ...] = ()
    """The events that `event_retention` has kept, in order of arrival."""
    events_missed: int = 0
    state_changes: tuple[StateChange, ...] = ()
    """The most recent changes, oldest first."""
    client_runs: Mapping[str, ClientRun] = {}
    """The recent runs of kvctl's own load generators, by ID."""
    siblings: ConflictScan | None = None
    """The latest scan for keys with siblings, or None before the first scan."""
    divergence: DivergenceReport | None = None
    """The latest comparison of range hashes, or None if no roots have differed yet."""
    divergent_keys: DivergentKeys = DivergentKeys()
    """The latest result of the search for concurrent versions that have not met."""
    autoscale: AutoscaleReport | None = None
    """The autoscaler's state, or None if it has not been read."""
    fault_onsets: Mapping[str, Onset] = {}
    """When each fault was injected, by ID."""
    has_totals: bool = True
    """Whether the nodes report the counts behind `hints_total` and `conflicts`."""
    keyspace: str = ""
    """The keyspace that `ring` and `quorum` describe, or "" if the engine has none."""
    unavailable_keyspaces: tuple[str, ...] = ()
    replica_timeout_ms: int = TimingConfig().replica_timeout_ms
    is_last_write_wins: bool = False
    """Whether the engine orders writes by timestamp instead of by vector clock."""
    linearizable: tuple[str, ...] = ()
    """The prefixes of the linearizable keys. The empty prefix matches every key."""
    allow_stale: bool = False
    """The cluster's `allow_stale` setting."""
    reported_warnings: tuple[Problem, ...] = ()
    """The warnings of the latest health check, which runs less often than the polls."""
    side_letters: Mapping[str, str] = {}
    """The letter of each node's side, if the user has planned the current network partition."""

    @property
    def incarnation(self) -> tuple[str, int]:
        """A value that changes when the cluster is purged or reset, and its history ends."""
        return self.cluster_id, self.resets

    @property
    def is_complete(self) -> bool:
        """Whether every node has been polled at least once."""
        return bool(self.nodes) and all(node.process is not None for node in self.nodes.values())

    @property
    def is_blacked_out(self) -> bool:
        """Whether every node has been polled, and none is responding."""
        return not any(node.answers for node in self.nodes.values()) and self.is_complete

    def without_setup(self, samples: Sequence[LoadSample]) -> list[LoadSample]:
        """Return those of a node's samples that include no preload, verification or cleanup."""
        excluded: set[int] = set()
        for run in self.client_runs.values():
            for began_ms, ended_ms in run.setup:
                is_current = ended_ms == run.reported_ms and not run.has_ended
                # The nodes may have reported more of the current phase than the run has.
                until_ms = ended_ms + (SILENCE_MS if is_current else 0)
                first = bisect_right(samples, began_ms, key=attrgetter("at_ms"))
                end = bisect_left(samples, until_ms, key=attrgetter("began_ms"))
                excluded.update(range(first, end))
        return [sample for index, sample in enumerate(samples) if index not in excluded]

    @property
    def data_centers(self) -> Mapping[str, list[str]]:
        """The nodes in each data center. Empty if the cluster has no named data centers."""
        nodes_by_dc: dict[str, list[str]] = {}
        for name, node in self.nodes.items():
            if node.declared.dc:
                nodes_by_dc.setdefault(node.declared.dc, []).append(name)
        return nodes_by_dc

    @cached_property
    def node_groups(self) -> Mapping[str, list[str]]:
        """The nodes that each `@NAME` selects: a data center, or else a zone of that name."""
        zones = nodes_by_zone((name, node.declared.zone) for name, node in self.nodes.items())
        return {**zones, **self.data_centers}

    @cached_property
    def warnings(self) -> Mapping[str, tuple[Problem, ...]]:
        """The current warnings by node name. Those about no particular node have the key "".

        A warning is omitted if its node has changed state since the health check that reported it.
        """
        states = {
            name: node.snapshot.state if node.answers else "" for name, node in self.nodes.items()
        }
        current: dict[str, tuple[Problem, ...]] = {}
        for warning in self.reported_warnings:
            if warning.node_state in (None, states.get(warning.node)):
                current[warning.node] = (*current.get(warning.node, ()), warning)
        return current

    @cached_property
    def liveness(self) -> Mapping[str, Mapping[str, MemberBelief]]:
        """Each node's liveness view of its peers, indexed by observer and then by member."""
        return {name: node.snapshot.members for name, node in self.nodes.items()}

    @cached_property
    def faults(self) -> Mapping[str, LinkFault]:
        """The active faults that any node has reported, by ID."""
        known = (
            fault
            for node in self.nodes.values()
            for fault in node.answer.faults
            if node.answers or fault.expires_ms is None or fault.expires_ms > self.at_ms
        )
        return {fault.id: fault for fault in merge_fault_reports(known)}

    @cached_property
    def assessment(self) -> Assessment:
        """The nodes' conditions, the late nodes, the failed links and the availability."""
        layout = None
        if self.ring is not None:
            layout = Layout(
                self.ring,
                self.quorum,
                self.linearizable,
                self.transitional,
                self.allow_stale,
                self.is_last_write_wins,
            )
        return assess(
            build_evidence(
                ((name, node.state, node.snapshot) for name, node in self.nodes.items()),
                self.replica_timeout_ms,
                self.faults.values(),
                layout,
                chain.from_iterable(self.warnings.values()),
            )
        )

    @cached_property
    def changes(self) -> Mapping[str, ChangesAnswer]:
        """Each responding node's progress in the pending topology change, if there is one."""
        reported = {name: node.answer.changes for name, node in self.nodes.items() if node.answers}
        return {name: changes for name, changes in reported.items() if changes is not None}

    @cached_property
    def transitional(self) -> frozenset[str]:
        """The joining and leaving members, which are never fallback nodes."""
        newest = max(self.changes.values(), key=lambda changes: changes.epoch, default=None)
        roles = {} if newest is None else newest.standing
        return frozenset(name for name, role in roles.items() if role != "voter")

    @cached_property
    def silent(self) -> tuple[str, ...]:
        """The nodes whose hints, siblings and repairs are unknown, because they do not respond."""
        return tuple(name for name, node in self.nodes.items() if not node.answers)

    @cached_property
    def unobserved_ranges(self) -> int:
        """The number of ranges that have no responding replica with all of their data."""
        # The ranges for which each responding node is not yet authoritative.
        unproven = {
            name: frozenset(node.snapshot.unproven)
            for name, node in self.nodes.items()
            if node.answers
        }
        if self.ring is None or not (self.silent or any(unproven.values())):
            return 0
        return sum(
            all(name not in unproven or partition in unproven[name] for name in replicas)
            for partition, replicas in enumerate(self.ring.owners)
        )

    @cached_property
    def mismatched_roots(self) -> frozenset[tuple[str, str]]:
        """The pairs of responding nodes whose Merkle roots differ, in configuration order."""
        roots = {name: node.answer.roots or {} for name, node in self.nodes.items() if node.answers}
        mismatched = set()
        for first, second in combinations(roots, 2):
            first_root, second_root = roots[first].get(second), roots[second].get(first)
            if first_root and second_root and first_root != second_root:
                mismatched.add((first, second))
        return frozenset(mismatched)

    @property
    def hints_total(self) -> int:
        """The number of pending hints on the responding nodes."""
        return sum(
            queue.latest.count for queue in self.hints.values() if self.nodes[queue.holder].answers
        )

    @property
    def has_missed_writes(self) -> bool:
        """Whether pending hints or differing ranges show that a replica lacks some write."""
        return bool(self.hints_total or (self.divergence and self.divergence.pairs))

    @property
    def conflicts(self) -> int:
        """The number of keys with siblings on the responding nodes.

        A key is counted by each of its replicas. To avoid counting it several times, this takes the
        highest count within each replica set and adds those up.
        """
        highest: dict[str, int] = {}
        for snapshot in (node.snapshot for node in self.nodes.values() if node.answers):
            for replicas, count in snapshot.conflicts_of.items():
                highest[replicas] = max(count, highest.get(replicas, 0))
        return sum(highest.values())
