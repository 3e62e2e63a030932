"""The input to a page's `paint`: the view, plus derived values that are cached per paint."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property

from kvctl.analysis.cluster_view.connectivity import median_phis
from kvctl.analysis.cluster_view.snapshot import ClientRun, ClusterView
from kvctl.analysis.timeline.incidents import Incident, find_incidents
from kvctl.analysis.timeline.interventions import Intervention
from kvctl.dashboard.feeds.base import FeedKind, is_stale
from kvctl.dashboard.model.convergence import Convergence, convergence
from kvctl.dashboard.model.fault_summary import lettered_sides, letters_by_node, link_problems
from kvctl.dashboard.model.incident_marks import incident_marks
from kvctl.dashboard.model.rebalance_progress import RebalanceProgress, estimate_rebalance
from kvctl.dashboard.model.throughput_history import (
    SPANS_MS,
    Window,
    charted_runs,
    choose_window,
    reported_until_ms,
)
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.health.availability import Ranges, ring_availability
from kvctl.health.lateness import Lateness
from kvctl.health.links import Sides
from kvctl.health.node_states import Condition
from kvctl.health.request_model import AVAILABLE, RangeHealth

RETURN_HINT = "press Space to return to the present"


@dataclass(frozen=True)
class RenderContext:
    """Everything that a page can display. Equality ignores the current time."""

    view: ClusterView
    now_ms: int = field(compare=False)
    kind: FeedKind
    problem: str = ""
    """The feed's error message, or "" if it is working."""
    frozen: bool = False
    observed_while_frozen: int = 0
    """The number of observations received since the display was frozen."""
    rewound_ms: int | None = None
    """The moment on display if the user has rewound a live feed. `kind` is then `REPLAY`."""
    filter: str = ""
    """The text typed after `/`."""
    recording: bool = False
    replay: str = ""
    """The playback position as text, or "" for a live cluster."""
    read_only: bool = False
    """Whether the dashboard cannot change the cluster."""
    use_symbols: bool = False
    """Whether the ring is drawn with plain symbols instead of colored blocks."""
    shell: ShellCommands = field(default_factory=ShellCommands)
    """Adapts any text that may recommend a `kvctl` command to the cluster on display."""

    @property
    def conditions(self) -> Mapping[str, Condition]:
        return self.view.assessment.conditions

    @cached_property
    def phis(self) -> Mapping[str, float]:
        return median_phis(self.view)

    @property
    def lateness(self) -> Lateness:
        return self.view.assessment.lateness

    @cached_property
    def convergence(self) -> Convergence:
        return convergence(self.view)

    @cached_property
    def sides(self) -> Sides:
        """The responding nodes, grouped by their side of a network partition, starting with A."""
        return tuple(lettered_sides(self.view).values())

    @cached_property
    def side_names(self) -> Mapping[str, str]:
        """The letter of each responding node's side. Empty unless the network is partitioned."""
        return letters_by_node(self.view)

    @cached_property
    def link_problems(self) -> Mapping[str, str]:
        """A word such as `slow` for each node behind a faulty link, other than a partition."""
        return link_problems(self.view, self.side_names)

    @cached_property
    def offline(self) -> frozenset[str]:
        """The nodes that have been polled, and are not known to be responding."""
        polled = (item for item in self.view.nodes.items() if item[1].seen_ms)
        return frozenset(name for name, node in polled if not node.answers)

    def is_cut(self, first: str, second: str) -> bool:
        """Return True if the link between two nodes is broken in either direction."""
        broken = self.view.assessment.links.broken
        return not broken.isdisjoint(((first, second), (second, first)))

    @cached_property
    def stale(self) -> bool:
        return bool(self.problem) or is_stale(self.kind, self.view, self.now_ms)

    @cached_property
    def rebalance(self) -> RebalanceProgress | None:
        """The progress of the pending topology change, or None if there is none."""
        return estimate_rebalance(self.view)

    @cached_property
    def incidents(self) -> list[Incident]:
        events, runs = self.view.events, self.view.client_runs.values()
        return find_incidents(events, runs, members=self.view.nodes, now_ms=self.view.at_ms)

    @cached_property
    def load_incidents(self) -> list[Incident]:
        """The incidents that reach into the longest chart."""
        since_ms = reported_until_ms(self.view) - SPANS_MS[-1]
        return [incident for incident in self.incidents if incident.span.ended_ms > since_ms]

    @cached_property
    def incident_marks(self) -> list[Intervention]:
        return incident_marks(self.view, self.load_incidents)

    @cached_property
    def load_window(self) -> Window:
        """The period that the load charts and their failure counts cover."""
        marked_ms = [mark.at_ms for mark in self.incident_marks]
        marked_ms += [ms for incident in self.load_incidents for ms in incident.span]
        return choose_window(self.view, marked_ms)

    @cached_property
    def charted_runs(self) -> list[ClientRun]:
        """The runs in the load page's chart. If there are none, it shows the nodes' counts."""
        return charted_runs(self.view, self.load_window)

    @cached_property
    def counted_since_ms(self) -> int | None:
        """When the nodes' load history began, or None if it covers the entire `load_window`."""
        histories = (node.load for node in self.view.nodes.values())
        since_ms = min((samples[0].began_ms for samples in histories if samples), default=0)
        return since_ms if since_ms > self.load_window.start_ms else None

    @cached_property
    def node_indexes(self) -> Mapping[str, int]:
        """Each node's index in the configuration, which determines its color and symbol."""
        return {name: index for index, name in enumerate(self.view.nodes)}

    def side_of(self, node: str) -> frozenset[str]:
        """Return the nodes on the side of `node`, or on the first side if `node` is on none."""
        sides = [side for side in self.sides if node in side] or self.sides
        return sides[0] if sides else frozenset()

    def side_name(self, node: str) -> str:
        """Return the letter of `side_of(node)`, or "" unless the network is partitioned."""
        return self.side_names.get(min(self.side_of(node), default=""), "")

    def availability(self, node: str) -> Ranges:
        """Return the availability of each range, or an empty tuple until the ring is known.

        All ranges count as available until every node has been polled. During a network partition,
        this is the availability on `side_of(node)`. No single request can combine the sides.
        """
        model = self.view.assessment.model
        if model is None:
            return ()
        if not self.view.is_complete:
            return (AVAILABLE,) * model.ring.partitions
        return ring_availability(model, self.side_of(node) or None)

    def health(self, node: str) -> tuple[RangeHealth, ...]:
        """Return the health of each range in `availability`."""
        return tuple(availability.health for availability in self.availability(node))

    def matches(self, *texts: str) -> bool:
        """Return True if the filter is empty or occurs in any of `texts`, ignoring case."""
        needle = self.filter.casefold()
        return not needle or any(needle in text.casefold() for text in texts)

    def no_history(self, subject: str, in_replay: str) -> str:
        """Say that `subject`, which only the nodes can provide, is unknown for a past moment."""
        return in_replay if self.rewound_ms is None else f"no history of {subject}; {RETURN_HINT}"

    def empty_message(self, default: str, in_replay: str = "") -> str:
        """Return the text to show in an empty table.

        During a replay, the text is `in_replay`, if given. Otherwise, it is a "no matches" message
        if a filter is set, and `default` if there is no filter.
        """
        if in_replay and self.kind is FeedKind.REPLAY:
            return in_replay
        return f"no matches for '{self.filter}'" if self.filter else default
