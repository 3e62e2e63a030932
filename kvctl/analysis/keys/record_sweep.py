"""A sweep around the ring that reads the records of all nodes, one page per node at a time.

Each step starts at the same position on every node, and ends where the shortest page does, so that
every copy of a key in between is seen in the same step. A small store fits in a single step.
"""

from collections import defaultdict
from collections.abc import Mapping

from kvctl.analysis.cluster_view.connectivity import serving_nodes
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.merkle.merkle_lookup import AdminQueries
from kvctl_node.protocol.inspect_messages import INSPECT_RECORDS, RecordsRequest

Contents = Mapping[bytes, Mapping[str, bytes]]
"""The encoded objects by key and node."""


class RecordSweep:
    """The position of a sweep, which goes on until it has read every range since the last write."""

    def __init__(self, partitions: int) -> None:
        self._partitions = partitions
        self.pending = set(range(partitions))
        """The token ranges that may have changed since they were read."""
        self.silent: set[str] = set()
        """The nodes that were serving, but did not return their page in the last step."""
        self.cluster_ms = 0
        """The cluster time of the last page that was read."""
        self._unreadable: defaultdict[str, set[int]] = defaultdict(set)
        self._never_read = set(self.pending)
        self._position = (0, b"")
        self._stamp: object = None

    @property
    def corrupt(self) -> set[str]:
        """The nodes that skipped corrupt records when a range was last read."""
        return {name for name, partitions in self._unreadable.items() if partitions}

    def has_work(self, view: ClusterView) -> bool:
        """Return whether any range may have changed since it was read."""
        return bool(self.pending) or _data_stamp(view) != self._stamp

    def advance(self, nodes: AdminQueries, view: ClusterView) -> tuple[Contents, range]:
        """Read the next page of each responding node. Return the records and the finished ranges.

        Keys beyond those ranges can lack the copies of the nodes whose pages ended earlier.
        """
        if (stamp := _data_stamp(view)) != self._stamp:
            self._stamp, self.pending = stamp, set(range(self._partitions))
        if not self.pending:
            return {}, range(0)
        start, serving = self._next_start(view), serving_nodes(view)
        requests = dict.fromkeys(serving, RecordsRequest(start=start))
        pages = nodes.query(requests, INSPECT_RECORDS, may_refuse=True)
        ends = (page.next for page in pages.values() if page.next is not None)
        self._position = min(ends, default=(self._partitions, b""))
        finished = range(start[0], self._position[0])
        self.pending.difference_update(finished)
        self._never_read.difference_update(finished)
        self.silent = set(serving) - pages.keys()
        contents: defaultdict[bytes, dict[str, bytes]] = defaultdict(dict)
        for name, page in pages.items():
            self.cluster_ms = page.now_ms
            self._unreadable[name].difference_update(finished)
            self._unreadable[name].update(page.unreadable)
            for key, content in zip(page.keys, page.contents, strict=True):
                contents[key][name] = content
        return contents, finished

    def _next_start(self, view: ClusterView) -> tuple[int, bytes]:
        """Return the next pending position. The first pass prefers the ranges that differ."""
        if len(self._never_read) == self._partitions:
            return self._position  # From the start of the ring, one step may read everything.
        pairs = view.divergence.pairs if view.divergence else ()
        differing = {partition for pair in pairs for partition in pair.partitions}
        ranges = (differing & self._never_read) or self.pending
        current = self._position[0]
        if current in ranges:
            return self._position
        return min(ranges, key=lambda partition: (partition < current, partition)), b""


def _data_stamp(view: ClusterView) -> object:
    """Return a value that changes when a responding node stores a record, or those nodes change."""
    return [
        (name, node.roots_changed_ms, node.snapshot.hints, node.snapshot.storage.log_bytes)
        for name, node in view.nodes.items()
        if node.answers
    ]
