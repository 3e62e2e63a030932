"""Tests that table scans request pages that a Cassandra node can hold in memory."""

from itertools import pairwise
from unittest.mock import Mock

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from cassandra import OperationTimedOut, Unavailable

from kvctl.errors import ExitCode, exit_code_of
from kvctl.extensions.cassandra.record_statements import RecordTable
from kvctl.extensions.targets.cassandra.paging import PAGE_BYTES, PAGE_ROWS_MAX, Row, scan
from kvctl_node.errors import StoreError, UnavailableError
from tests.support.cassandra_session import FakeAttempt, FakeHost, FakeSession

MEGABYTE = bytes(1_000_000)


class PagingSession(FakeSession):
    """Serves `values` in pages, and fails any page of more than `rows_max` rows with `error`."""

    def __init__(
        self, values: list[bytes], rows_max: int = 10**6, error: Exception | None = None
    ) -> None:
        super().__init__("a")
        self.rows = [(b"%d" % number, value) for number, value in enumerate(values)]
        self.requested: list[int] = []
        self.page_bytes: list[int] = []
        self._rows_max = rows_max
        self._error = error or OperationTimedOut()

    def respond(self, attempt: FakeAttempt) -> None:
        statement, paging_state = attempt.statement, attempt.paging_state
        self.requested.append(statement.fetch_size)
        if statement.fetch_size > self._rows_max:
            attempt.finish(self._error)
            return
        start = paging_state or 0
        end = start + statement.fetch_size
        page = self.rows[start:end]
        self.page_bytes.append(sum(len(value) for _, value in page))
        position = end if end < len(self.rows) else None
        attempt.finish(page, position)

    def scan(self) -> list[Row]:
        return list(scan(self, Mock()))


def test_pages_at_most_double_and_are_capped() -> None:
    session = PagingSession([b"v"] * 10_000)
    assert session.scan() == session.rows
    assert max(session.requested) == PAGE_ROWS_MAX
    assert all(later <= 2 * earlier for earlier, later in pairwise(session.requested))


def test_small_first_rows_do_not_lead_to_a_huge_page() -> None:
    session = PagingSession([b"v"] * 32 + ([MEGABYTE] + [b"v"] * 24) * 200)
    assert session.scan() == session.rows
    assert max(session.page_bytes) <= 2 * PAGE_BYTES


def test_a_failed_page_is_retried_at_half_the_size_without_losing_rows() -> None:
    session = PagingSession([b"v"] * 500, rows_max=20)
    assert session.scan() == session.rows
    assert session.requested[:6] == [4, 8, 16, 32, 16, 16]


def test_a_scan_fails_if_even_a_single_row_cannot_be_read() -> None:
    session = PagingSession([b"v"], rows_max=0)
    with pytest.raises(UnavailableError, match="timed out"):
        session.scan()
    assert session.requested == [4, 2, 1, 1, 1]


def test_a_scan_without_enough_replicas_is_not_retried() -> None:
    session = PagingSession([b"v"], rows_max=0, error=Unavailable("", 4, 2, 1))
    with pytest.raises(UnavailableError, match="not enough replicas"):
        session.scan()
    assert len(session.requested) == 1


def test_a_scan_stays_with_the_coordinator_that_has_a_quorum() -> None:
    class PartitionedSession(PagingSession):
        def respond(self, attempt: FakeAttempt) -> None:
            if attempt.coordinator_host.name == "a":
                attempt.finish(Unavailable("", 4, 2, 1))
            else:
                super().respond(attempt)

    session = PartitionedSession([b"v"] * 20)
    session.hosts["b"] = FakeHost("b")
    assert session.scan() == session.rows
    assert session.coordinators == "abbb"


@pytest.mark.parametrize(
    ("via", "code"), [(None, ExitCode.UNAVAILABLE), ("a", ExitCode.UNREACHABLE)]
)
def test_exit_code_of_a_scan_that_reaches_no_node(via: str | None, code: ExitCode) -> None:
    session = FakeSession("a")
    session.fail_to_reconnect("a")
    table = RecordTable(Mock(session=session, host=session.hosts.get), 600.0, None, print)
    table.open = Mock()
    pages = table.scan({"via": via}, keys_only=True)
    with pytest.raises(StoreError) as caught:
        while not pages.is_complete:
            pages.take_page(pages.request_page())
    assert exit_code_of(caught.value) == code
