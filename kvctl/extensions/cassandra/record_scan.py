"""A scan of the records table, which the blocking and asyncio clients share."""

from collections.abc import Iterator
from concurrent.futures import Future

from cassandra.cluster import ResultSet

from kvctl.extensions.cassandra.record_statements import RecordTable
from kvctl.extensions.cassandra.results import CassandraGetResult, Cell
from kvctl.extensions.cassandra.scan_query import ScanQuery


class RecordScan:
    """A pass over the entire table, one page at a time."""

    def __init__(self, table: RecordTable, query: ScanQuery) -> None:
        """Start a scan. This blocks only until `RecordTable.is_ready`. Raises `StoreError`."""
        self._query = query
        self._count = 0
        self._pages = table.scan({"r": query.r, "via": query.via}, keys_only=query.keys_only)

    @property
    def is_complete(self) -> bool:
        return self._pages is None or self._pages.is_complete or self._count == self._query.limit

    def request_page(self) -> Future[ResultSet]:
        """Request the next page of a scan that is not complete, without blocking."""
        assert self._pages is not None
        return self._pages.request_page()

    def take_page(self, page: Future[ResultSet]) -> Iterator[CassandraGetResult]:
        """Wait for a page, and yield its matching records. Raises `StoreError`."""
        assert self._pages is not None
        query = self._query
        for key, *cell in self._pages.take_page(page):
            if self._count == query.limit:
                return
            if key.startswith(query.prefix) and (query.keys_only or cell[0] is not None):
                self._count += 1
                yield CassandraGetResult(key, Cell.from_row(*cell) if cell else None, found=True)

    def results(self) -> Iterator[CassandraGetResult]:
        """Yield all matching records, and block for each page."""
        while not self.is_complete:
            yield from self.take_page(self.request_page())
