"""Tests for interpreting the outcome of a lightweight transaction."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from cassandra import ConsistencyLevel, Unavailable, WriteTimeout, WriteType

from kvctl.cassandra import conditions
from kvctl.cassandra.record_statements import RecordTable
from kvctl_node.errors import ConditionFailedError, IndeterminateError, UnavailableError


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (Unavailable("", ConsistencyLevel.SERIAL, 2, 1), UnavailableError),
        (Unavailable("", ConsistencyLevel.ALL, 3, 2), IndeterminateError),
        (
            WriteTimeout("", write_type=WriteType.CAS, consistency=ConsistencyLevel.SERIAL),
            IndeterminateError,
        ),
    ],
)
def test_only_a_failure_before_the_proposal_is_definite(
    error: Exception, expected: type[Exception]
) -> None:
    translated = RecordTable.translate(error, SimpleNamespace(attempted_hosts=["n1"]), writes=True)
    assert type(conditions.transaction_error(error, translated)) is expected


@pytest.mark.parametrize("row", [{"value": b"alice"}, {"value": b""}, {"value": None}, {}])
def test_a_failed_condition_reports_the_current_value(row: dict[str, bytes | None]) -> None:
    rows = SimpleNamespace(column_names=["[applied]", *row], one=lambda: (False, *row.values()))
    with pytest.raises(ConditionFailedError) as raised:
        conditions.check_applied(rows, b"bob")
    assert (raised.value.value, raised.value.revision) == (row.get("value"), None)
