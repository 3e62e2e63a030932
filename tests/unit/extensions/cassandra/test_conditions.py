"""Tests for interpreting the outcome of a lightweight transaction."""

from types import SimpleNamespace

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from kvctl.extensions.cassandra import conditions
from kvctl_node.errors import ConditionFailedError


@pytest.mark.parametrize("row", [{"value": b"alice"}, {"value": b""}, {"value": None}, {}])
def test_a_failed_condition_reports_the_current_value(row: dict[str, bytes | None]) -> None:
    rows = SimpleNamespace(column_names=["[applied]", *row], one=lambda: (False, *row.values()))
    with pytest.raises(ConditionFailedError) as raised:
        conditions.check_applied(rows, b"bob")
    assert (raised.value.value, raised.value.revision) == (row.get("value"), None)
