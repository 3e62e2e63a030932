"""Tests for conversion between expiry times and Cassandra's TTLs."""

from types import SimpleNamespace

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from kvctl.extensions.targets.cassandra import ttl
from kvctl.extensions.targets.cassandra.statements import Writes, choose_write
from kvctl_node.errors import InvalidRequestError


def test_a_ttl_is_rounded_up_and_is_never_zero(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ttl, "time", SimpleNamespace(time=lambda: 100.5))
    times_ms = (100_500, 100_501, 101_000, 101_001)
    assert [ttl.ttl_until(expires_ms) for expires_ms in times_ms] == [None, 1, 1, 2]
    assert ttl.expiry_from_ttl(2, 100_500) == 102_000
    with pytest.raises(InvalidRequestError, match="20 years"):
        ttl.ttl_until((ttl.TTL_S_MAX + 101) * 1000)


@pytest.mark.parametrize(
    ("value", "expires_ms", "statement", "parameters"),
    [
        (b"", None, "insert", (b"k", b"", 7)),
        (b"v", 102_000, "insert_expiring", (b"k", b"v", 7, 2)),
        (b"v", 100_500, "delete", (7, b"k")),
        (None, None, "delete", (7, b"k")),
    ],
)
def test_a_write_inserts_expires_or_deletes(value, expires_ms, statement, parameters, monkeypatch):
    monkeypatch.setattr(ttl, "time", SimpleNamespace(time=lambda: 100.5))
    assert choose_write(Writes(*Writes._fields), b"k", value, 7, expires_ms) == (
        statement,
        parameters,
    )
