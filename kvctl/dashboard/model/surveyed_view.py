"""The view of a series of surveys, and the values derived from consecutive ones."""

from collections.abc import Callable
from itertools import pairwise
from typing import Literal

from kvctl.analysis.cluster_view.observation import DeclaredNode, NodeResponse, ProcessStatus
from kvctl.analysis.cluster_view.snapshot import HISTORY_MAX, ClusterView, NodeView
from kvctl.engine.node_survey import NodeReport, PeerView, Survey
from kvctl.engine.reports import DEAD, JOINING, LEAVING, PAUSED, STOPPED, UNRESPONSIVE, NodeStatus
from kvctl_node.protocol.status import MemberBelief, NodeSnapshot
from kvctl_node.ring.partition_map import NO_PREVIOUS, PartitionMap

_PROCESS_STATES = {
    DEAD: ProcessStatus.DEAD,
    STOPPED: ProcessStatus.STOPPED,
    PAUSED: ProcessStatus.PAUSED,
}
RequestKind = Literal["reads", "writes"]


class SurveyedView(ClusterView, frozen=True, kw_only=True, dict=True):
    """A `ClusterView` that is built from surveys.

    The inherited fields hold only the data needed to compute node conditions and predict quorum
    loss. `ring` has one entry per token range, so it cannot be used to locate a key.
    """

    has_totals: bool = False
    is_last_write_wins: bool = True
    replica_timeout_ms: int = 5000
    """The longer of Cassandra's default read and write timeouts."""
    surveys: tuple[Survey, ...] = ()
    """The recent surveys, oldest first."""

    def report(self, name: str) -> NodeReport | None:
        """Return a node's latest report, or None if the node is not responding."""
        return _report(self.surveys[-1], name) if self.nodes[name].answers else None

    def is_outside_ring(self, name: str) -> bool:
        """Return True if a node holds no ranges, because it has not joined yet or has left."""
        return self.ring is not None and name not in self.ring.members

    def transition(self, name: str) -> str | None:
        """Return `JOINING` or `LEAVING` if a node is in that state, or else None.

        A node that has left the ring stops responding, but counts as leaving until it is removed.
        """
        state = self.surveys[-1].status.node(name).state
        if state in (JOINING, LEAVING):
            return state
        past = (node for survey in self.surveys for node in survey.status.nodes if node.id == name)
        has_left = self.is_outside_ring(name) and any(node.state == LEAVING for node in past)
        return LEAVING if has_left and state == UNRESPONSIVE else None

    def heartbeat(self, name: str) -> int | None:
        """Return the newest heartbeat of a node that any node has received."""
        return _heartbeat(self.surveys[-1], name)

    def heartbeat_rates(self, name: str) -> list[float | None]:
        """Return how fast a node's heartbeat advanced between consecutive surveys."""
        return self._rates(lambda survey: _heartbeat(survey, name), name)

    def request_rates(self, name: str, kind: RequestKind) -> list[float | None]:
        """Return the requests per second that a node coordinated between consecutive surveys."""

        def count(survey: Survey) -> int | None:
            report = _report(survey, name)
            counts = report and (report.reads if kind == "reads" else report.writes)
            return counts.total if counts else None

        return self._rates(count, name)

    def _rates(self, counter: Callable[[Survey], int | None], name: str) -> list[float | None]:
        """Return a counter's per-second rate in each interval between consecutive surveys.

        The rate is None for an interval in which the counter is unknown or the node restarted.
        """
        rates: list[float | None] = []
        for before, after in pairwise(self.surveys):
            first, last = counter(before), counter(after)
            gossip = (_newest_gossip(survey, name) for survey in (before, after))
            restarted = len({view.generation for view in gossip if view}) > 1
            if first is None or last is None or last < first or restarted:
                rates.append(None)
            else:
                rates.append((last - first) / (after.taken_at_s - before.taken_at_s))
        return rates


def with_survey(view: SurveyedView, survey: Survey, at_ms: int) -> SurveyedView:
    """Return the view after a new survey."""
    status = survey.status
    owners = tuple(token_range.replicas for token_range in survey.ranges)
    members = tuple(sorted({name for replicas in owners for name in replicas}))
    return SurveyedView(
        cluster=status.cluster,
        at_ms=at_ms,
        quorum=status.quorum,
        keyspace=status.keyspace or "",
        unavailable_keyspaces=tuple(
            outage.keyspace for outage in status.unavailable or () if outage.confirmed
        ),
        ring=PartitionMap(1, NO_PREVIOUS, members, owners) if owners else None,
        nodes={
            node.id: _node_view(node, survey, view.nodes.get(node.id), at_ms)
            for node in status.nodes
        },
        reported_warnings=tuple(status.all_problems()),
        surveys=(*view.surveys[-HISTORY_MAX:], survey),
    )


def _node_view(node: NodeStatus, survey: Survey, before: NodeView | None, at_ms: int) -> NodeView:
    process = _PROCESS_STATES.get(node.state, ProcessStatus.RUNNING)
    report = _report(survey, node.id) if process is ProcessStatus.RUNNING else None
    gossip = report.gossip if report else None
    members = {name: MemberBelief(state=peer.liveness) for name, peer in (gossip or {}).items()}
    previous_ms = before.responded_ms if before else 0
    responded_ms = at_ms if report else previous_ms
    return NodeView(
        declared=DeclaredNode(
            node.id, endpoint=node.endpoint, zone=node.zone, capacity=node.capacity, dc=node.dc
        ),
        share=node.share,
        process=process,
        answers=report is not None,
        seen_ms=at_ms,
        answer=NodeResponse(
            responded_ms, node.id, 0.0, NodeSnapshot(members=members), faults=survey.status.in_force
        ),
    )


def _report(survey: Survey, name: str) -> NodeReport | None:
    report = survey.reports.get(name)
    return report if report is not None and report.responded else None


def _heartbeat(survey: Survey, name: str) -> int | None:
    newest = _newest_gossip(survey, name)
    return None if newest is None else newest.counted_heartbeat


def _newest_gossip(survey: Survey, name: str) -> PeerView | None:
    views = (
        report.gossip[name]
        for report in survey.reports.values()
        if report.gossip and name in report.gossip
    )
    return max(views, key=lambda view: (view.generation, view.heartbeat), default=None)
