"""Which nodes and links are late, from what the nodes have measured (`membership.pace`).

A node whose own links or disk are slow finds all of its peers late, so one report proves only that
a *link* is late. A *node* is late if its disk is slow, or if both of these hold:

* More than half of its observers find it late. They are the other responding nodes, except for
  those with slow commits, whose measurements include their own stalls.
* More observers find some other node prompt. In a cluster that is slow everywhere, or that has
  only two responding nodes, no node is to blame.

`membership.pace.disk_pace` decides whether a disk is slow. Its peers relay the duration of its
commits if the node misses the poll.

The node itself need not respond, since a stalled commit often makes it miss a poll. For the same
reason, a link is blamed only if both of its ends respond. An observer that reports no pace, such as
one in an old recording, counts as neither late nor prompt.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from statistics import median_low
from typing import NamedTuple, Protocol

from kvctl.text.durations import format_duration
from kvctl.text.node_names import natural_order, summarize_list
from kvctl_node.membership.pace import LATE_LABELS, Pace, disk_pace


class PeerMeasurement(Protocol):
    """What a node has measured of one peer. `PeerSnapshot` describes the attributes."""

    @property
    def pace(self) -> str: ...
    @property
    def round_trip_ms(self) -> int | None: ...
    @property
    def commit_ms(self) -> int | None: ...


class Measurements(Protocol):
    """What a node has measured, according to its `NodeSnapshot` or to its events."""

    @property
    def commit_ms(self) -> int | None: ...
    @property
    def peers(self) -> Mapping[str, PeerMeasurement]: ...


class LateNode(NamedTuple):
    """The evidence that a node is late."""

    pace: Pace
    round_trip_ms: int
    """The median of the observers' measurements, or the duration of the node's commits."""
    observers: tuple[str, ...]
    """The nodes that find it late. Empty if its disk is slow."""


class Lateness(NamedTuple):
    """The late nodes, and the late links between the other nodes."""

    nodes: Mapping[str, LateNode]
    links: Mapping[tuple[str, str], int]
    """The longer of the two ends' round trips, in milliseconds."""

    @property
    def slow_disks(self) -> dict[str, int]:
        """The duration of the commits of each node whose disk is slow."""
        return {name: node.round_trip_ms for name, node in self.nodes.items() if not node.observers}


def find_lateness(observers: Mapping[str, Measurements], replica_timeout_ms: int) -> Lateness:
    """Combine the measurements of the responding nodes."""
    nodes = _find_slow_disks(observers, replica_timeout_ms)
    reports: defaultdict[str, dict[str, PeerMeasurement]] = defaultdict(dict)
    for observer, measured in observers.items():
        if observer not in nodes:
            for name, report in measured.peers.items():
                reports[name][observer] = report
    prompt = {name: _count(by_observer, Pace.PROMPT) for name, by_observer in reports.items()}
    most_prompt = max(prompt.values(), default=0)
    for name, by_observer in reports.items():
        late = _late_round_trips_ms(by_observer)
        if 2 * len(late) > len(by_observer) and prompt[name] < most_prompt:
            is_too_late = 2 * _count(by_observer, Pace.TOO_LATE) > len(by_observer)
            pace = Pace.TOO_LATE if is_too_late else Pace.LATE
            nodes.setdefault(name, LateNode(pace, median_low(late.values()), tuple(late)))
    in_order = {name: nodes[name] for name in sorted(nodes, key=natural_order)}
    links = _find_late_links(reports, observers.keys() - nodes.keys())
    return Lateness(in_order, links)


def _find_slow_disks(
    observers: Mapping[str, Measurements], replica_timeout_ms: int
) -> dict[str, LateNode]:
    commits_ms: dict[str, int] = {}
    late_round_trips_ms: defaultdict[str, list[int]] = defaultdict(list)
    for observer, measured in observers.items():
        commits_ms[observer] = measured.commit_ms or 0
        for name, report in measured.peers.items():
            if name not in observers:
                commits_ms[name] = max(report.commit_ms or 0, commits_ms.get(name, 0))
        for name, round_trip_ms in _late_round_trips_ms(measured.peers).items():
            late_round_trips_ms[name].append(round_trip_ms)
            late_round_trips_ms[observer].append(round_trip_ms)
    nodes = {}
    for name, commit_ms in commits_ms.items():
        round_trips_ms = late_round_trips_ms[name]
        if pace := disk_pace(commit_ms, replica_timeout_ms, late_round_trips_ms=round_trips_ms):
            nodes[name] = LateNode(pace, commit_ms, ())
    return nodes


def _count(by_observer: Mapping[str, PeerMeasurement], pace: Pace) -> int:
    label = pace.label
    return sum(report.pace == label for report in by_observer.values())


def _late_round_trips_ms(reports: Mapping[str, PeerMeasurement]) -> dict[str, int]:
    return {
        name: report.round_trip_ms
        for name, report in reports.items()
        if report.pace in LATE_LABELS and report.round_trip_ms is not None
    }


def _find_late_links(
    reports: Mapping[str, Mapping[str, PeerMeasurement]], healthy_nodes: Collection[str]
) -> dict[tuple[str, str], int]:
    links: dict[tuple[str, str], int] = {}
    for name, by_observer in reports.items():
        for observer, round_trip_ms in _late_round_trips_ms(by_observer).items():
            if name in healthy_nodes and observer in healthy_nodes:
                first, second = sorted((name, observer), key=natural_order)
                links[first, second] = max(round_trip_ms, links.get((first, second), 0))
    return {
        link: links[link] for link in sorted(links, key=lambda ends: [*map(natural_order, ends)])
    }


def describe_lateness(lateness: Lateness, node_count: int) -> Iterator[str]:
    """Yield a sentence about each late node, and one about the late links.

    If most of the cluster's `node_count` nodes are late, they share a sentence.
    """
    late = lateness.nodes
    if len(late) > 1 and 2 * len(late) > node_count:
        longest = format_duration(max(node.round_trip_ms for node in late.values()) / 1000)
        disks = lateness.slow_disks
        cause = f", and the disk is slow on {summarize_list(disks)}" if disks else ""
        yield (
            f"{len(late)} of {node_count} nodes are late ({summarize_list(late)}): "
            f"they take up to {longest} to respond{cause}"
        )
    else:
        for name, node in late.items():
            yield describe_late_node(name, node)
    if lateness.links:
        links = summarize_list(f"{first}<>{second}" for first, second in lateness.links)
        longest = format_duration(max(lateness.links.values()) / 1000)
        if len(lateness.links) == 1:
            yield f"link {links} is late: its round trip is {longest}"
        else:
            yield f"links {links} are late: their round trips are up to {longest}"


def describe_late_node(name: str, node: LateNode) -> str:
    """Return a sentence such as `n2 is late: n1, n3 measure a round trip of 1.4s`."""
    duration = format_duration(node.round_trip_ms / 1000)
    evidence = f"its disk is slow (commits take {duration})"
    if node.observers:
        verb = "measures" if len(node.observers) == 1 else "measure"
        evidence = f"{summarize_list(node.observers)} {verb} a round trip of {duration}"
    return f"{name} is {node.pace.label}: {evidence}"
