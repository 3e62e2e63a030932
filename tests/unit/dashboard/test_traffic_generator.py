"""Tests for a client of the background traffic, with a scripted store."""

from __future__ import annotations

from unittest.mock import MagicMock

import pytest

from kvctl.dashboard.traffic import generator
from kvctl.dashboard.traffic.generator import SHARED_RETRY_TURNS, Tally, TrafficGenerator
from kvctl.dashboard.traffic.meter import TrafficMeter
from kvctl.engine.capabilities import Capability
from kvctl_node.errors import UnavailableError


def test_a_shared_key_out_of_reach_is_retried_now_and_then_and_its_failures_count(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(generator, "REQUEST_INTERVAL_S", 0)
    engine, meter = MagicMock(capabilities={Capability.SIBLINGS}), TrafficMeter()
    traffic = TrafficGenerator(lambda: engine, meter, "t:", side="B")
    traffic.tally = Tally(("n1",))
    client = engine.connect.return_value.__enter__.return_value

    def get(key: bytes, **_: object) -> MagicMock:
        if key.startswith(b"t:s"):
            raise UnavailableError("no replica is on this side")
        if client.put.call_count == 3 * SHARED_RETRY_TURNS:
            traffic.abandon()
        return MagicMock(siblings=())

    client.get.side_effect = get
    traffic.run()
    totals = meter.snapshot()
    assert (totals.rejected, totals.writes) == (3, 3 * SHARED_RETRY_TURNS)
