"""Tests for conversion between expiry times and Cassandra's TTLs."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvctl.stores.cassandra import ttl
from kvctl_node.errors import InvalidRequestError


def test_a_ttl_is_rounded_up_and_is_never_zero(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ttl, "time", SimpleNamespace(time=lambda: 100.5))
    times_ms = (100_500, 100_501, 101_000, 101_001)
    assert [ttl.ttl_until(expires_ms) for expires_ms in times_ms] == [None, 1, 1, 2]
    assert ttl.expiry_from_ttl(2, 100_500) == 102_000
    with pytest.raises(InvalidRequestError, match="20 years"):
        ttl.ttl_until((ttl.TTL_S_MAX + 101) * 1000)
