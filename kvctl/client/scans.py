"""Scans: page through the ring, and optionally continue past ranges that lack a read quorum.

A partial scan lists whatever the reachable replicas hold, and records in a `ScanGaps` which token
ranges were read from fewer than R replicas. During a network partition it reads from one side
only, so that its keys and siblings are those that a `get` through the same coordinator can see.

The first page is small, because many callers need no more. The rest are *bulk pages*, which are
larger and name the token range at which to stop (see `kvctl_node.coordinator.scan`). Keys are
hashed, so the ranges that have been read predict how many more will fill a page. A bulk page also
lets the nodes read one replica of a range, and compare the others by hash.

Each page is requested only when the caller needs it. The exception is `pages_of`, whose callers
read everything: once they are past the first page, it requests one bulk page ahead, so that the
nodes read while the caller prints.

A bulk page can fail where small pages would not. It may include corrupt records of two different
replicas, take too long on a slow link, or lose a replica between its two rounds. Its error is
therefore never reported. The scan continues from the same position with small pages, and only those
can fail it or leave gaps.
"""

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import chain
from typing import NamedTuple, cast

from kvctl.client.batch import Batch
from kvctl.client.observing import observe_keys
from kvctl.client.operations import wrong_type_error
from kvctl.client.request import FailoverPage, Page, PendingGet, PendingPage, ScanCursor
from kvctl.client.results import GetResult, KeyOnlyResult
from kvctl.errors import ClusterUnreachableError
from kvctl.text.node_names import sort_names, summarize_list
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import OverloadedError, StoreError, UnavailableError
from kvctl_node.ring.partitioner import partition_of

SCAN_PAGE_KEYS = 500
"""The limit of a small page."""
BULK_PAGE_FACTOR_MIN, BULK_PAGE_FACTOR_MAX = 2, 8
"""The limit of a bulk page is `SCAN_PAGE_KEYS` for every two nodes, within these bounds.

Each page costs every node a request, so a large cluster needs large pages. A node serves nothing
else while it reads its share of a page, so a small cluster needs small ones.
"""
BULK_PAGE_FILL = 0.9
"""The share of its limit that a bulk page aims for. The rest absorbs random variation."""
BULK_PAGE_BYTES = 768 * 1024
"""The size that a bulk page aims for, which is a little less than a replica sends at most."""
OTHER_COORDINATORS_MAX = 3
"""Nodes to try in search of a larger side of a partition. Each may cost a request timeout."""

_START: ScanCursor = (0, b"")


class ScanGaps:
    """The token ranges that a partial scan could not read with a quorum.

    Pass a new instance as `gaps` to `Client.scan`, which fills it in during iteration. The object
    is falsy if there are no gaps, and `str()` returns a one-line summary.
    """

    def __init__(self) -> None:
        self.ranges: set[int] = set()
        """Token ranges that were read from fewer than R replicas, possibly from none."""
        self.total_ranges = 0
        """Number of token ranges in the ring."""
        self.coordinator = ""
        """The node that coordinated the scan of those ranges, if known."""
        self.unreachable: set[str] = set()
        """Nodes that did not respond to the coordinator."""

    def __bool__(self) -> bool:
        return bool(self.ranges)

    def __str__(self) -> str:
        text = f"no read quorum for {len(self.ranges)} of {self.total_ranges} ranges"
        if self.unreachable:
            names = sort_names(self.unreachable)
            text += f" ({self.coordinator} cannot reach {summarize_list(names)})"
        return text


class PageQuery(NamedTuple):
    """The arguments of one request for a page."""

    cursor: ScanCursor
    r: Quorum | None
    via: str | None
    partial: bool
    limit: int
    stop_partition: int = 0
    digests: bool = False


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
        self.allows_digests = True
        """Whether bulk pages may read one replica of a range, and compare the others by hash."""
        self._keys_read = self._bytes_read = 0
        self._may_use_bulk_pages = True
        if gaps is not None:
            gaps.total_ranges = config.partitions

    def _live_entries(self, page: Page, *, keys_only: bool) -> list[GetResult]:
        kind = KeyOnlyResult if keys_only else GetResult
        cluster_id = self._config.cluster_id
        results = [kind(key, content, cluster_id=cluster_id) for key, content in page.entries]
        if isinstance(page, FailoverPage):
            for result in results:
                result.failover_dc = page.failover_dc
        return [result for result in results if result.found]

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

    def _page(self, cursor: ScanCursor, *, in_bulk: bool) -> PageSteps:
        """Read one page. With `in_bulk`, make it a bulk page if possible."""
        page = None
        if in_bulk and (query := self._bulk_query(cursor)) is not None:
            try:
                page = yield query
            except StoreError:
                self._may_use_bulk_pages = False  # A small page reports the error if it persists.
        if page is None:
            page = yield from self._small_page(cursor)
        self._keys_read += len(page.entries)
        self._bytes_read += sum([len(content) for _, content in page.entries])
        return page

    def _bulk_query(self, cursor: ScanCursor) -> PageQuery | None:
        """Return the request for a bulk page, or None if the page must be a small one."""
        if cursor == _START or self._gaps or not self._may_use_bulk_pages:
            return None
        factor = min(max(len(self._config.nodes) // 2, BULK_PAGE_FACTOR_MIN), BULK_PAGE_FACTOR_MAX)
        limit = factor * SCAN_PAGE_KEYS
        query = self._query(cursor)._replace(limit=limit, digests=self.allows_digests)
        # What the scan has read so far, measured in bulk pages, predicts the ranges per page.
        pages_read = max(
            self._keys_read / (BULK_PAGE_FILL * limit), self._bytes_read / BULK_PAGE_BYTES
        )
        if not pages_read:
            return query
        partition = cursor[0]
        ranges_per_page = max(1, int(partition / pages_read))
        return query._replace(stop_partition=partition + ranges_per_page)

    def _query(self, cursor: ScanCursor, *, partial: bool = False) -> PageQuery:
        return PageQuery(cursor, self._r, self._via, partial, SCAN_PAGE_KEYS)

    def _small_page(self, cursor: ScanCursor) -> PageSteps:
        """Read one small page.

        A page with gaps is accepted only after every coordinator has failed to return a complete
        one.
        """
        if self._gaps:
            return (yield from self._partial_page(cursor, self._gaps))
        try:
            return (yield self._query(cursor))
        except UnavailableError as error:
            if self._gaps is None or isinstance(error, OverloadedError):
                raise
            return (yield from self._partial_page(cursor, self._gaps))

    def _partial_page(self, cursor: ScanCursor, gaps: ScanGaps) -> PageSteps:
        page = yield self._query(cursor, partial=True)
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
                other = yield self._query(cursor, partial=True)._replace(via=untried.pop())
                untried = [name for name in untried if name not in other.responded]
                if len(other.responded) > len(page.responded):
                    page = other
        return page


class Scan(ScanState):
    """A blocking pass over the ring."""

    def __init__(
        self,
        send_query: Callable[[PageQuery], PendingPage],
        config: ClusterConfig,
        *,
        r: Quorum | None,
        via: str | None,
        gaps: ScanGaps | None,
    ) -> None:
        super().__init__(config, r=r, via=via, gaps=gaps)
        self._send_query = send_query
        self.reads_ahead = False
        """Whether `pages` requests the next bulk page before it yields one."""

    def pages(self, limit: int | None, *, keys_only: bool) -> Iterator[list[GetResult]]:
        """Yield up to `limit` keys that are not deleted, one page at a time."""
        cursor: ScanCursor | None = _START
        ahead: PendingPage | None = None
        while cursor is not None and limit != 0:
            page = self._run(self._page(cursor, in_bulk=True), ahead)
            cursor, ahead = page.following, None
            if self.reads_ahead and cursor and (limit is None or limit > len(page.entries)):
                ahead = self._request_ahead(cursor)
            results = self._live_entries(page, keys_only=keys_only)[:limit]
            if limit is not None:
                limit -= len(results)
            yield results

    def conflicts(self, open_batch: Callable[..., Batch]) -> Iterator[GetResult]:
        """Yield the keys that have siblings."""
        cursor: ScanCursor | None = _START
        while cursor is not None:
            page = self._run(self._page(cursor, in_bulk=False))
            cursor = page.following
            reads = observe_keys(open_batch, self._keys_to_reread(page), r=self._r, via=self._via)
            yield from self._confirmed_conflicts(page, reads)

    def _request_ahead(self, cursor: ScanCursor) -> PendingPage | None:
        """Send the request with which `_page` will start, if that is for a bulk page."""
        if (query := self._bulk_query(cursor)) is not None:
            with suppress(StoreError):  # The request is repeated when its page is needed.
                return self._send_query(query)
        return None

    def _run(self, steps: PageSteps, ahead: PendingPage | None = None) -> Page:
        """Read one page. `ahead` is its first request, if that has already been sent."""
        try:
            query = next(steps)
            while True:
                try:
                    pending, ahead = ahead or self._send_query(query), None
                    page = pending.result()
                except StoreError as error:
                    query = steps.throw(error)
                else:
                    query = steps.send(page)
        except StopIteration as finished:
            return cast(Page, finished.value)


class ScanResults(Iterator[GetResult]):
    """The iterator that `Client.scan` returns. `pages_of` consumes it faster."""

    def __init__(self, scan: Scan, limit: int | None, *, keys_only: bool) -> None:
        self.scan = scan
        self._pages = scan.pages(limit, keys_only=keys_only)
        self._page: Iterator[GetResult] = iter(())

    def __next__(self) -> GetResult:
        while (result := next(self._page, None)) is None:
            self._page = iter(next(self._pages))
        return result

    def remaining_pages(self) -> Iterator[list[GetResult]]:
        """Yield the remaining results by page.

        The first page is yielded one result at a time. A command whose reader exits at once, as
        `head` does, then notices that before it requests another page.
        """
        for result in chain(self._page, next(self._pages, ())):
            yield [result]
        self.scan.reads_ahead = True
        yield from self._pages


def pages_of[RecordT](
    results: Iterable[RecordT], *, every_replica: bool = False
) -> Iterator[Sequence[RecordT]]:
    """Group the results of any client's scan, for a caller that is going to read all of them.

    Each group is available without waiting. The next one may not be, so flush any output after
    each. With `every_replica`, each replica reads its records instead of sending only their hash.
    """
    if isinstance(results, ScanResults):
        results.scan.allows_digests = not every_replica
        return cast("Iterator[Sequence[RecordT]]", results.remaining_pages())
    return ([result] for result in results)
