"""`DataLossEstimate`, which an engine reports before it force-removes nodes."""

from collections.abc import Iterator
from typing import NamedTuple

from kvctl.errors import LastCopyError
from kvctl.text.plural import pluralize

UNACKNOWLEDGED = (
    "those versions did not reach a write quorum, so they were never acknowledged, unless a write "
    "used a lower W than the cluster's"
)
"""What a refusal adds if the last copies are of writes that failed or were still in flight."""


class DataLossEstimate(NamedTuple):
    """The consequences of force-removing a set of nodes."""

    running: tuple[str, ...] = ()
    """The nodes that still respond, and could be decommissioned normally."""
    partitions: int = 0
    """The number of token ranges that would lose all of their replicas."""
    of: int = 0
    """The total number of token ranges."""
    keys: int | None = 0
    """The approximate number of keys in the lost ranges, or None if it is unknown."""
    enough_for_writes: int = 0
    """The size of the smallest write quorum that the lost nodes form, or 0 if they form none.

    Losing that many nodes can lose acknowledged writes.
    """
    details: tuple[str, ...] = ()
    """Further warnings, such as one for each Cassandra keyspace that would lose data."""
    has_last_copies: bool | None = None
    """Whether the nodes' disks may hold a version that no remaining node holds or has superseded.

    None if the disks were not compared, in which case any lost token range counts as a last copy.
    """
    is_unacknowledged: bool = False
    """Whether it is certain that none of those versions reached the cluster's write quorum."""

    @property
    def needs_force(self) -> bool:
        """Whether the removal may discard the last copy of some data."""
        return self.partitions > 0 if self.has_last_copies is None else self.has_last_copies

    def warnings(self) -> Iterator[str]:
        """Yield the warnings to show before the nodes are removed."""
        if self.partitions:
            keys = "" if self.keys is None else f" (about {pluralize(self.keys, 'key')})"
            yield (
                f"{self.partitions} of {self.of} token ranges{keys} would lose all of their "
                "replicas"
            )
        yield from self.details
        if self.has_last_copies:
            yield "the disks to be removed may hold writes that no remaining node has"
        elif self.enough_for_writes:
            yield (
                "acknowledged writes may be lost: a write needed only "
                f"{pluralize(self.enough_for_writes, 'replica')}, so it may not have reached "
                "any of the remaining nodes"
            )

    def reject_loss(self) -> None:
        """Raise `LastCopyError` if the removal may discard the last copy of some data."""
        if self.needs_force:
            problem = "this change may discard the last copy of some data"
            raise LastCopyError(
                f"{problem}; {UNACKNOWLEDGED}" if self.is_unacknowledged else problem,
                hint="if a node still has its disk, start it and remove it without --lost; "
                "otherwise add --force (in Python, `force=True`) to accept the data loss",
            )

    def running_warning(self, option: str) -> str:
        """Return a warning that `option` is unnecessary for the nodes that are still running.

        Return "" if none of the nodes is running.
        """
        if not self.running:
            return ""
        verb, whose = ("is", "its") if len(self.running) == 1 else ("are", "their")
        return (
            f"{', '.join(self.running)} {verb} still running; without {option}, {whose} data "
            "would be streamed to other nodes before removal"
        )
