"""Slow replicas among real processes: a fallback node replaces them only once they are dead."""

from contextlib import suppress
from itertools import count

import pytest
from msgspec.structs import replace

import kvctl
from kvctl.engine.up_options import UpOptions
from kvctl_node.config import TimingConfig
from tests.cluster.fast_timing import fast_config
from tests.support.waiting import attempts

pytestmark = pytest.mark.slow

TIMEOUT_MS = 500
SLOW_NODES = {"n1", "n2"}


def test_slow_replicas_fail_a_write_until_they_are_killed() -> None:
    config = fast_config(UpOptions(nodes=5))
    timing = TimingConfig(replica_timeout_ms=TIMEOUT_MS, gossip_interval_ms=250)
    with kvctl.Cluster(config=replace(config, timing=timing)) as cluster:
        keys = (f"k{number}" for number in count())
        key = next(key for key in keys if {*cluster.where(key).primaries} >= SLOW_NODES)
        client = cluster.client()
        [coordinator] = {*cluster.where(key).primaries} - SLOW_NODES
        cluster.link("n1<>*,n2<>*", delay="300ms")
        for _ in attempts("n1 and n2 to be too late"):
            if {
                node.id for node in cluster.status().nodes if node.pace == "too late"
            } == SLOW_NODES:
                break
        with pytest.raises(kvctl.IndeterminateError):
            client.put(key, "v", via=coordinator, blind=True)
        cluster.kill(*SLOW_NODES)
        for _ in attempts("fallback nodes to replace both"):
            with suppress(kvctl.StoreError):
                written = client.put(key, "v", via=coordinator, w=3)
                break
    assert {*written.hinted.values()} == SLOW_NODES
