"""Table scans in pages that fit in a server's memory.

CQL limits a page by rows, not bytes, and the coordinator holds the entire page on its heap. The
size of the next rows is unknown, but rows arrive in hash order, so each page is a random sample of
the table. A page is therefore at most twice as long as the sample that its size is estimated from.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from cassandra import Unauthorized, Unavailable
from cassandra.cluster import Session
from cassandra.policies import FallthroughRetryPolicy
from cassandra.query import PreparedStatement

from kvctl.stores.cassandra.connection import wait_for_result
from kvctl_node.errors import UnavailableError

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


def scan(session: Session, statement: PreparedStatement, host: Any = None) -> Iterator[Row]:
    """Yield every row that `statement` selects. Raise `StoreError` if a page cannot be read."""
    size, position = PageSize(), None
    while True:
        bound = statement.bind(())
        bound.fetch_size = size.rows
        # A page that overwhelms one server must not be sent unchanged to the others.
        bound.retry_policy = FallthroughRetryPolicy()
        bound.is_idempotent = False
        future = session.execute_async(
            bound, timeout=PAGE_TIMEOUT_S, paging_state=position, host=host
        )
        try:
            result = wait_for_result(future, writes=False)
        except UnavailableError as error:
            if isinstance(error.__cause__, Unavailable | Unauthorized) or not size.shrink():
                raise
            continue
        yield from result.current_rows
        position = result.paging_state
        if position is None:
            return
        size.adapt(result.current_rows)
