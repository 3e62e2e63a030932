"""The function that turns a poll into node states, lateness, unreachable links and availability."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from kvctl.engine.reports import STOPPED, UNRESPONSIVE
from kvctl.health.availability import cluster_outlook
from kvctl.health.caveats import find_caveats
from kvctl.health.evidence import Evidence
from kvctl.health.impairments import Impairments
from kvctl.health.lateness import Lateness, find_lateness
from kvctl.health.links import Links, Sides, connected_groups, find_links
from kvctl.health.node_states import Condition, delayed_disks, is_throttling, node_condition
from kvctl.health.request_model import RequestModel
from kvctl.schemas.faults import ClusterOutlook
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.request_counts import RecentFailures
from kvctl_node.protocol.status import NodeSnapshot


@dataclass(frozen=True)
class Assessment:
    """What the evidence shows about a cluster."""

    evidence: Evidence
    """The evidence, with its hidden faults redacted."""
    conditions: Mapping[str, Condition]
    missed_poll: tuple[str, ...]
    """The nodes that did not respond, but are running and probably just slow."""
    lateness: Lateness
    links: Links
    sides: Sides
    """The responding nodes, grouped by their side of a network partition, largest first."""
    impairments: Impairments
    caveats: tuple[str, ...]
    """The reasons why the availability is only an upper bound."""
    recent_failures: RecentFailures | None
    """The attempts that have failed lately, on all responding nodes together."""

    @property
    def plain_model(self) -> RequestModel | None:
        """The model of the requests for plain keys, or None if the ring is unknown."""
        if (layout := self.evidence.layout) is None:
            return None
        return RequestModel(
            layout.ring,
            layout.quorum,
            self.impairments,
            layout.is_last_write_wins,
            transitional=layout.transitional,
            allow_stale=layout.allow_stale,
        )

    @property
    def model(self) -> RequestModel | None:
        """The `plain_model`, or that of Paxos if every key is linearizable."""
        layout, model = self.evidence.layout, self.plain_model
        if layout and model and "" in layout.linearizable:
            return model.for_linearizable_keys()
        return model

    @property
    def outlook(self) -> ClusterOutlook | None:
        """The availability according to `model`, or None if the ring is unknown."""
        model = self.model
        return None if model is None else cluster_outlook(model)

    def preview(
        self,
        *,
        without: Collection[str] = (),
        faults: Iterable[LinkFault] = (),
        quorum: QuorumConfig | None = None,
    ) -> Assessment:
        """Assess the cluster `without` some nodes, with more `faults` or with another `quorum`."""
        evidence, layout = self.evidence, self.evidence.layout
        snapshots = evidence.snapshots.items()
        return assess(
            evidence._replace(
                states={**evidence.states, **dict.fromkeys(without, STOPPED)},
                snapshots={name: node for name, node in snapshots if name not in without},
                layout=layout._replace(quorum=quorum) if layout and quorum else layout,
                planned_faults=tuple(replace(fault, id="this fault") for fault in faults),
            )
        )


def assess(evidence: Evidence) -> Assessment:
    """Assess a cluster. Of a hidden fault, only the ID and the symptoms have any influence."""
    evidence = evidence._replace(faults=tuple(fault.redacted() for fault in evidence.faults))
    snapshots, faults = evidence.snapshots, (*evidence.faults, *evidence.planned_faults)
    silent = [name for name, state in evidence.states.items() if state == UNRESPONSIVE]
    links = find_links(snapshots, faults, evidence.replica_timeout_ms)
    sides = connected_groups(snapshots, links.broken)
    conditions = {name: node_condition(evidence, name, sides) for name in evidence.states}
    lateness = _find_lateness(evidence, silent)
    # A slow disk can make the peers mark a node down between two commits.
    slow_disks = delayed_disks(faults).union(lateness.slow_disks)
    missed_poll = tuple(
        name for name in silent if name in slow_disks or conditions[name] is not Condition.DOWN
    )
    throttling = [name for name, node in snapshots.items() if is_throttling(node)]
    return Assessment(
        evidence,
        conditions,
        missed_poll,
        lateness,
        links,
        sides,
        Impairments.from_evidence(evidence, links.severed, lateness, missed_poll),
        find_caveats(faults, lateness, missed_poll, throttling),
        _total_failures(snapshots.values()),
    )


def _find_lateness(evidence: Evidence, silent: Collection[str]) -> Lateness:
    """Return the late links, and the late nodes that are running.

    A slow disk makes its node miss some polls, so the node's last report of slow commits stands.
    """
    timeout_ms = evidence.replica_timeout_ms
    stalled = {
        name: snapshot
        for name, snapshot in evidence.earlier_snapshots.items()
        if name in silent and name in find_lateness({name: snapshot}, timeout_ms).nodes
    }
    lateness = find_lateness({**evidence.snapshots, **stalled}, timeout_ms)
    running = {*evidence.snapshots, *silent}
    return lateness._replace(
        nodes={name: late for name, late in lateness.nodes.items() if name in running}
    )


def _total_failures(snapshots: Iterable[NodeSnapshot]) -> RecentFailures | None:
    reports = [node.recent_failures for node in snapshots if node.recent_failures]
    if not reports:
        return None
    causes = sum((Counter(report.causes) for report in reports), Counter[str]())
    return RecentFailures(
        dict(causes.most_common()), min(report.latest_ms_ago for report in reports)
    )
