"""Scans: page through the ring, and optionally continue past ranges that lack a read quorum.

A partial scan lists whatever the reachable replicas hold, and records in a `ScanGaps` which token
ranges were read from fewer than R replicas. During a network partition it reads from one side
only, so that its keys and siblings are those that a `get` through the same coordinator can see.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple, Protocol, cast

from kvctl.client.batch import Batch
from kvctl.client.operations import wrong_type_error
from kvctl.client.request import Page, PendingGet, ScanCursor
from kvctl.client.results import GetResult, KeyOnlyResult
from kvctl.errors import ClusterUnreachableError
from kvctl.text.node_names import summarize_list
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import OverloadedError, StoreError, UnavailableError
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
            text += f" ({self.coordinator} cannot reach {summarize_list(names)})"
        return text


class PageReader(Protocol):
    """A callable that reads the page starting at a cursor."""

    def __call__(
        self, place: ScanCursor, *, r: Quorum | None, via: str | None, partial: bool
    ) -> Page: ...


class PageQuery(NamedTuple):
    """The arguments of one request for a page."""

    cursor: ScanCursor
    r: Quorum | None
    via: str | None
    partial: bool


PageSteps = Generator[PageQuery, Page, Page]
"""Yields each request that one page takes, receives its page or its error, and returns the page."""


class ScanState:
    """The decisions of one pass over the ring, without I/O, so that both clients can share them.

    If `gaps` is given, the scan is partial and fills it in.
    """

    def __init__(
        self, config: ClusterConfig, *, r: Quorum | None, via: str | None, gaps: ScanGaps | None
    ) -> None:
        if not isinstance(gaps, ScanGaps | None):
            raise wrong_type_error(gaps, "`gaps` must be a ScanGaps")
        self._config = config
        self._r = r
        self._via = via
        self._gaps = gaps
        if gaps is not None:
            gaps.total_ranges = config.partitions

    def _live_entries(self, page: Page, *, keys_only: bool) -> Iterator[GetResult]:
        kind = KeyOnlyResult if keys_only else GetResult
        for key, content in page.entries:
            result = kind(key, content, cluster_id=self._config.cluster_id)
            if result.found:
                yield result

    def _keys_to_reread(self, page: Page) -> list[bytes]:
        """Return the keys to reread, because another replica may have resolved their conflict."""
        return [
            key
            for key, _ in page.entries
            if not (self._gaps and self._token_range(key) in self._gaps.ranges)
        ]

    def _confirmed_conflicts(
        self, page: Page, reads: Mapping[bytes, PendingGet]
    ) -> list[GetResult]:
        """Return the keys that still have siblings according to their completed `reads`.

        A key that has no read quorum is returned with the versions from the page.
        """
        results = []
        for key, content in page.entries:
            read = reads.get(key)
            if self._gaps is None or (read and not isinstance(read.error, UnavailableError)):
                results.append(reads[key].result())
            else:
                self._gaps.ranges.add(self._token_range(key))
                results.append(GetResult(key, content, cluster_id=self._config.cluster_id))
        # Siblings from one retried request are not a conflict, which the nodes cannot detect.
        return [result for result in results if len(result.siblings) > 1]

    def _token_range(self, key: bytes) -> int:
        return partition_of(key, self._config.partitions)

    def _page(self, cursor: ScanCursor) -> PageSteps:
        """Read one page.

        A page with gaps is accepted only after every coordinator has failed to return a complete
        one.
        """
        if self._gaps:
            return (yield from self._partial_page(cursor, self._gaps))
        try:
            return (yield PageQuery(cursor, r=self._r, via=self._via, partial=False))
        except UnavailableError as error:
            if self._gaps is None or isinstance(error, OverloadedError):
                raise
            return (yield from self._partial_page(cursor, self._gaps))

    def _partial_page(self, cursor: ScanCursor, gaps: ScanGaps) -> PageSteps:
        try:
            page = yield PageQuery(cursor, r=self._r, via=self._via, partial=True)
        except OverloadedError:
            raise
        except UnavailableError:
            # Nodes up to release 0.3.0 reject the page instead of reporting its gaps.
            page = yield PageQuery(cursor, r=1, via=self._via, partial=False)
            gaps.is_exact = False
            last = self._config.partitions - 1 if page.following is None else page.following[0]
            gaps.ranges.update(range(cursor[0], last + 1))
            return page
        if page.without_quorum and self._via is None:
            page = yield from self._from_largest_side(cursor, page)
            self._via = page.responded[0]
        if page.without_quorum:
            gaps.ranges.update(page.without_quorum)
            gaps.coordinator = page.responded[0]
            gaps.unreachable.update(page.unreachable)
        return page

    def _from_largest_side(self, cursor: ScanCursor, page: Page) -> PageSteps:
        """Retry the page from the other side of a network partition, if that side is larger.

        The other side consists of the nodes that the page's coordinator could not reach.
        """
        untried = list(page.unreachable)
        for _ in range(OTHER_COORDINATORS_MAX):
            if len(untried) <= len(page.responded):
                break
            # A node that is down is already listed among the unreachable nodes of `page`.
            with suppress(UnavailableError, ClusterUnreachableError):
                other = yield PageQuery(cursor, r=self._r, via=untried.pop(), partial=True)
                untried = [name for name in untried if name not in other.responded]
                if len(other.responded) > len(page.responded):
                    page = other
        return page


class Scan(ScanState):
    """A blocking pass over the ring."""

    def __init__(
        self,
        read_page: PageReader,
        config: ClusterConfig,
        *,
        r: Quorum | None,
        via: str | None,
        gaps: ScanGaps | None,
    ) -> None:
        super().__init__(config, r=r, via=via, gaps=gaps)
        self._read_page = read_page

    def entries(self, *, keys_only: bool) -> Iterator[GetResult]:
        """Yield every key that is not deleted."""
        for page in self._pages():
            yield from self._live_entries(page, keys_only=keys_only)

    def conflicts(self, open_batch: Callable[[], Batch]) -> Iterator[GetResult]:
        """Yield the keys that have siblings."""
        for page in self._pages():
            with open_batch() as batch:
                reads = {
                    key: batch.get(key, r=self._r, via=self._via, lists=True)
                    for key in self._keys_to_reread(page)
                }
            yield from self._confirmed_conflicts(page, reads)

    def _pages(self) -> Iterator[Page]:
        cursor: ScanCursor | None = (0, b"")
        while cursor is not None:
            page = self._run(self._page(cursor))
            yield page
            cursor = page.following

    def _run(self, steps: PageSteps) -> Page:
        try:
            query = next(steps)
            while True:
                try:
                    page = self._read_page(
                        query.cursor, r=query.r, via=query.via, partial=query.partial
                    )
                except StoreError as error:
                    query = steps.throw(error)
                else:
                    query = steps.send(page)
        except StopIteration as finished:
            return cast(Page, finished.value)
