"""Stragglers among real processes: they are bypassed, and read correctly after the heal."""

from __future__ import annotations

from contextlib import suppress
from itertools import count

import pytest
from msgspec.structs import replace

import kvctl
from kvctl.engine.lateness import lateness_of
from kvctl.engine.up_options import UpOptions
from kvctl_node.config import TimingConfig
from tests.cluster.fast_timing import fast_config
from tests.support.waiting import attempts

pytestmark = pytest.mark.slow

TIMEOUT_MS = 500
STRAGGLERS = {"n1", "n2"}


def test_stragglers_are_bypassed_and_return_the_missed_write_after_the_heal() -> None:
    config = fast_config(UpOptions(nodes=5))
    timing = TimingConfig(replica_timeout_ms=TIMEOUT_MS, gossip_interval_ms=250)
    with kvctl.Cluster(config=replace(config, timing=timing)) as cluster:
        keys = (f"k{number}" for number in count())
        key = next(key for key in keys if {*cluster.where(key).primaries} >= STRAGGLERS)
        client = cluster.client()
        with cluster._open() as engine:
            engine.hold_hints(True)
        cluster.link("n1<>*,n2<>*", delay="300ms")
        for _ in attempts("n1 and n2 to be stragglers"):
            if lateness_of(cluster.status(), TIMEOUT_MS).bypassable == STRAGGLERS:
                break
        for _ in attempts("a write that bypasses both"):
            with suppress(kvctl.StoreError):
                if {*client.put(key, "v", w=3).hinted.values()} == STRAGGLERS:
                    break
        cluster.heal()
        for _ in attempts("n1 to serve a read"):
            with suppress(kvctl.UnavailableError):
                result = client.get(key, via="n1")
                break
    assert {*result.values} == {b"v"}
    assert {*result.replied} - STRAGGLERS, "the stragglers answered on their own"
