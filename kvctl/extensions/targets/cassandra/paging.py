"""Table scans in pages that fit in a server's memory.

CQL limits a page by rows, not bytes, and the coordinator holds the entire page on its heap. The
size of the next rows is unknown, but rows arrive in hash order, so each page is a random sample of
the table. A page is therefore at most twice as long as the sample that its size is estimated from.
"""

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from functools import partial
from typing import Any

from cassandra import Unauthorized, Unavailable
from cassandra.cluster import ResultSet, Session
from cassandra.pool import Host
from cassandra.query import BoundStatement, PreparedStatement

from kvctl.extensions.targets.cassandra.attempts import Kind, Request
from kvctl_node.errors import StoreError, UnavailableError

Row = tuple[Any, ...]

PAGE_TIMEOUT_S = 20.0
"""Twice the servers' default `range_request_timeout`."""
PAGE_BYTES = 4 * 1024 * 1024
FIRST_PAGE_ROWS = 4
PAGE_ROWS_MAX = 1000
PAGES_BEFORE_REGROWTH = 8
"""Number of pages that must succeed after a failure before the page size grows again."""
SINGLE_ROW_ATTEMPTS = 3


class PageSize:
    """The number of rows to request next."""

    def __init__(self) -> None:
        self.rows = FIRST_PAGE_ROWS
        self._pages_until_growth = 0
        self._single_row_failures = 0

    def adapt(self, page: Sequence[Row]) -> None:
        """Size the next page from the one that just arrived."""
        self._single_row_failures = 0
        self._pages_until_growth = max(0, self._pages_until_growth - 1)
        limit = self.rows if self._pages_until_growth else min(2 * self.rows, PAGE_ROWS_MAX)
        size = sum(len(cell) for row in page for cell in row if isinstance(cell, bytes))
        if size:
            self.rows = max(1, min(limit, PAGE_BYTES * len(page) // size))

    def shrink(self) -> bool:
        """Halve the page after a failure. Return False if another attempt is pointless."""
        self._single_row_failures += self.rows == 1
        self._pages_until_growth = PAGES_BEFORE_REGROWTH
        self.rows = max(1, self.rows // 2)
        return self._single_row_failures < SINGLE_ROW_ATTEMPTS


class TableScan:
    """The position of a scan. The caller waits for each page, with or without blocking."""

    def __init__(
        self,
        session: Session,
        bind: Callable[[], BoundStatement],
        host: Host | None = None,
        unreachable: Callable[[str], StoreError] = UnavailableError,
    ) -> None:
        """`bind` returns the query for a page. The other arguments are those of `Request`."""
        self.is_complete = False
        self._request = partial(Request, session, host=host, unreachable=unreachable)
        self._bind = bind
        self._size = PageSize()
        self._position: bytes | None = None
        self._coordinator: Host | None = None
        """The node that served the last page. Rotating would return to a node that hangs."""

    def request_page(self) -> Future[ResultSet]:
        statement = self._bind()
        statement.fetch_size = self._size.rows
        request = self._request(
            statement,
            Kind.PAGE,
            first=self._coordinator,
            timeout_s=PAGE_TIMEOUT_S,
            paging_state=self._position,
        )
        return request.send()

    def take_page(self, page: Future[ResultSet]) -> Sequence[Row]:
        """Wait for a page, and return its rows, or none if a smaller page should be requested.

        Raise `StoreError` if the page cannot be read.
        """
        try:
            result = page.result()
        except UnavailableError as error:
            if isinstance(error.__cause__, Unavailable | Unauthorized) or not self._size.shrink():
                raise
            self._coordinator = None
            return ()
        rows: Sequence[Row] = result.current_rows
        self._position = result.paging_state
        self._coordinator = result.response_future.coordinator_host
        self.is_complete = self._position is None
        self._size.adapt(rows)
        return rows


def scan(session: Session, statement: PreparedStatement) -> Iterator[Row]:
    """Yield every row that `statement` selects. Raise `StoreError` if a page cannot be read."""
    pages = TableScan(session, partial(statement.bind, ()))
    while not pages.is_complete:
        yield from pages.take_page(pages.request_page())
