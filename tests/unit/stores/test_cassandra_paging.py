"""Tests that table scans request pages that a Cassandra node can hold in memory."""

from __future__ import annotations

from itertools import pairwise
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from cassandra import OperationTimedOut, Unavailable

from kvctl.stores.cassandra.paging import PAGE_BYTES, PAGE_ROWS_MAX, Row, scan
from kvctl_node.errors import UnavailableError

MEGABYTE = bytes(1_000_000)


class FakeSession:
    """Serves `values` in pages, and fails any page of more than `rows_max` rows with `error`."""

    def __init__(
        self, values: list[bytes], rows_max: int = 10**6, error: Exception | None = None
    ) -> None:
        self.rows = [(b"%d" % number, value) for number, value in enumerate(values)]
        self.requested: list[int] = []
        self.page_bytes: list[int] = []
        self._rows_max = rows_max
        self._error = error or OperationTimedOut()

    def execute_async(self, statement: Any, paging_state: int | None, **options: object) -> Mock:
        self.requested.append(statement.fetch_size)
        if statement.fetch_size > self._rows_max:
            return Mock(result=Mock(side_effect=self._error))
        start = paging_state or 0
        end = start + statement.fetch_size
        page = self.rows[start:end]
        self.page_bytes.append(sum(len(value) for _, value in page))
        position = end if end < len(self.rows) else None
        return Mock(result=lambda: SimpleNamespace(current_rows=page, paging_state=position))

    def scan(self) -> list[Row]:
        return list(scan(self, Mock()))


def test_pages_at_most_double_and_are_capped() -> None:
    session = FakeSession([b"v"] * 10_000)
    assert session.scan() == session.rows
    assert max(session.requested) == PAGE_ROWS_MAX
    assert all(later <= 2 * earlier for earlier, later in pairwise(session.requested))


def test_small_first_rows_do_not_lead_to_a_huge_page() -> None:
    session = FakeSession([b"v"] * 32 + ([MEGABYTE] + [b"v"] * 24) * 200)
    assert session.scan() == session.rows
    assert max(session.page_bytes) <= 2 * PAGE_BYTES


def test_a_failed_page_is_retried_at_half_the_size_without_losing_rows() -> None:
    session = FakeSession([b"v"] * 500, rows_max=20)
    assert session.scan() == session.rows
    assert session.requested[:6] == [4, 8, 16, 32, 16, 16]


def test_a_scan_fails_if_even_a_single_row_cannot_be_read() -> None:
    session = FakeSession([b"v"], rows_max=0)
    with pytest.raises(UnavailableError, match="timed out"):
        session.scan()
    assert session.requested == [4, 2, 1, 1, 1]


def test_a_scan_without_enough_replicas_is_not_retried() -> None:
    session = FakeSession([b"v"], rows_max=0, error=Unavailable("", 4, 2, 1))
    with pytest.raises(UnavailableError, match="not enough replicas"):
        session.scan()
    assert len(session.requested) == 1
