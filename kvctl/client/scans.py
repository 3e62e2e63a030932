"""Scans: page through the ring, and optionally continue past ranges that lack a read quorum.

A partial scan lists whatever the reachable replicas hold, and records in a `ScanGaps` which token
ranges were read from fewer than R replicas. During a network partition it reads from one side
only, so that its keys and siblings are those that a `get` through the same coordinator can see.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Protocol

from kvctl.client.batch import Batch
from kvctl.client.request import Page, ScanCursor
from kvctl.client.results import GetResult, KeyOnlyResult
from kvctl.errors import ClusterUnreachableError
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import OverloadedError, UnavailableError
from kvctl_node.ring.partitioner import partition_of

OTHER_COORDINATORS_MAX = 3
"""Nodes to try in search of a larger side of a partition. Each may cost a request timeout."""


class ScanGaps:
    """The token ranges that a partial scan could not read with a quorum.

    Pass a new instance as `gaps` to `Client.scan`, which fills it in during iteration. The object
    is falsy if there are no gaps, and `str()` returns a one-line summary.
    """

    def __init__(self) -> None:
        self.ranges: set[int] = set()
        """Token ranges that were read from fewer than R replicas, possibly from none."""
        self.is_exact = True
        """False if a node could not tell which ranges had a quorum, so `ranges` is a superset."""
        self.total_ranges = 0
        """Number of token ranges in the ring."""
        self.coordinator = ""
        """The node that coordinated the scan of those ranges, if known."""
        self.unreachable: set[str] = set()
        """Nodes that did not respond to the coordinator."""

    def __bool__(self) -> bool:
        return bool(self.ranges)

    def __str__(self) -> str:
        count = f"{'' if self.is_exact else 'up to '}{len(self.ranges)}"
        text = f"no read quorum for {count} of {self.total_ranges} ranges"
        if self.unreachable:
            names = sorted(self.unreachable, key=lambda name: (len(name), name))
            text += f" ({self.coordinator} cannot reach {', '.join(names)})"
        return text


class PageReader(Protocol):
    """A callable that reads the page starting at a cursor."""

    def __call__(
        self, place: ScanCursor, *, r: int | None, via: str | None, partial: bool
    ) -> Page: ...


class Scan:
    """One pass over the ring. If `gaps` is given, the scan is partial and fills it in."""

    def __init__(
        self,
        read_page: PageReader,
        config: ClusterConfig,
        *,
        r: int | None,
        via: str | None,
        gaps: ScanGaps | None,
    ) -> None:
        self._read_page = read_page
        self._config = config
        self._r = r
        self._via = via
        self._gaps = gaps
        if gaps is not None:
            gaps.total_ranges = config.partitions

    def entries(self, *, keys_only: bool) -> Iterator[GetResult]:
        """Yield every key that is not deleted."""
        kind = KeyOnlyResult if keys_only else GetResult
        for page in self._pages():
            for key, content in page.entries:
                result = kind(key, content, cluster_id=self._config.cluster_id)
                if result.found:
                    yield result

    def conflicts(self, open_batch: Callable[[], Batch]) -> Iterator[GetResult]:
        """Yield the keys that have siblings.

        Each key is read again, because another replica may hold the write that resolved it. A key
        that has no read quorum is yielded with the versions from the page.
        """
        for page in self._pages():
            with open_batch() as batch:
                reads = {
                    key: batch.get(key, r=self._r, via=self._via, lists=True)
                    for key, _ in page.entries
                    if not (self._gaps and self._token_range(key) in self._gaps.ranges)
                }
            results = []
            for key, content in page.entries:
                read = reads.get(key)
                if self._gaps is None or (read and not isinstance(read.error, UnavailableError)):
                    results.append(reads[key].result())
                else:
                    self._gaps.ranges.add(self._token_range(key))
                    results.append(GetResult(key, content, cluster_id=self._config.cluster_id))
            # Siblings from one retried request are not a conflict, which the nodes cannot detect.
            yield from (result for result in results if len(result.siblings) > 1)

    def _token_range(self, key: bytes) -> int:
        return partition_of(key, self._config.partitions)

    def _pages(self) -> Iterator[Page]:
        cursor: ScanCursor | None = (0, b"")
        while cursor is not None:
            page = self._page(cursor)
            yield page
            cursor = page.following

    def _page(self, cursor: ScanCursor) -> Page:
        """Read a page, accepting gaps only after every coordinator has failed to complete one."""
        if self._gaps:
            return self._partial_page(cursor, self._gaps)
        try:
            return self._read_page(cursor, r=self._r, via=self._via, partial=False)
        except UnavailableError as error:
            if self._gaps is None or isinstance(error, OverloadedError):
                raise
            return self._partial_page(cursor, self._gaps)

    def _partial_page(self, cursor: ScanCursor, gaps: ScanGaps) -> Page:
        try:
            page = self._read_page(cursor, r=self._r, via=self._via, partial=True)
        except OverloadedError:
            raise
        except UnavailableError:
            # Nodes up to release 0.3.0 reject the page instead of reporting its gaps.
            page = self._read_page(cursor, r=1, via=self._via, partial=False)
            gaps.is_exact = False
            last = self._config.partitions - 1 if page.following is None else page.following[0]
            gaps.ranges.update(range(cursor[0], last + 1))
            return page
        if page.without_quorum and self._via is None:
            page = self._from_largest_side(cursor, page)
            self._via = page.responded[0]
        if page.without_quorum:
            gaps.ranges.update(page.without_quorum)
            gaps.coordinator = page.responded[0]
            gaps.unreachable.update(page.unreachable)
        return page

    def _from_largest_side(self, cursor: ScanCursor, page: Page) -> Page:
        """Retry the page through the nodes its coordinator missed, if they are the larger side."""
        untried = list(page.unreachable)
        for _ in range(OTHER_COORDINATORS_MAX):
            if len(untried) <= len(page.responded):
                break
            # A node that is down is already listed among the unreachable nodes of `page`.
            with suppress(UnavailableError, ClusterUnreachableError):
                other = self._read_page(cursor, r=self._r, via=untried.pop(), partial=True)
                untried = [name for name in untried if name not in other.responded]
                if len(other.responded) > len(page.responded):
                    page = other
        return page
