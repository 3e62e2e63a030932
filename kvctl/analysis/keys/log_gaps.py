"""The evidence in a cluster's event logs that some writes are missing from them."""

from collections.abc import Iterator

from kvctl.text.node_names import join_with_and, sort_names
from kvctl.text.plural import pluralize
from kvctl_node.protocol.events import MemberLeft, NodeEvent, WritesSkipped


class LogGaps:
    """A tally of the writes that sampling skipped, and of the nodes whose logs lack events."""

    def __init__(self) -> None:
        self._departed: set[str] = set()
        self._skipped_writes = 0
        self._truncated: set[str] = set()
        self._last_by_node: dict[str, NodeEvent] = {}

    def add(self, event: NodeEvent) -> None:
        """Take the next event of a node. Each node's events must arrive in the order of its log."""
        if isinstance(event, WritesSkipped):
            self._skipped_writes += event.count
        elif isinstance(event, MemberLeft):
            self._departed.add(event.member)
        last = self._last_by_node.get(event.node)
        if last is None:
            is_next = (event.generation, event.seq) == (1, 1)
        elif event.generation == last.generation:
            is_next = event.seq == last.seq + 1
        else:
            is_next = event.seq == 1
        if not is_next:
            self._truncated.add(event.node)
        self._last_by_node[event.node] = event

    def describe(self) -> Iterator[str]:
        """Yield a clause for each reason why the logs may lack a write."""
        if self._skipped_writes:
            writes = pluralize(self._skipped_writes, "write")
            yield f"under load, the nodes left at least {writes} (of any key) out of their logs"
        if self._truncated:
            truncated = join_with_and(sort_names(self._truncated))
            yield f"some events of {truncated} are no longer on disk"
        if departed := sort_names(self._departed - self._last_by_node.keys()):
            yield f"the events of removed nodes ({', '.join(departed)}) have been deleted"
