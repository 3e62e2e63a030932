"""Tests that the check detects Redis Cluster losing acknowledged writes."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from kvctl.check import Guarantee, Result
from kvctl.harness.options import Plan
from kvctl.harness.runner import run_check
from kvctl.stores.fault_schedule import FaultKind, PlannedFault
from kvctl.stores.process_faults import ExternalTarget
from tests.cluster.check.external_stores import redis_cluster, wait_until

A_REPLICA_RETURNS_WHILE_ITS_MASTER_IS_GONE = 38356
"""With this seed, the replicas are stopped while writes continue. The first master is killed just
before they return, so a stale replica takes over.
"""


@pytest.mark.skipif(not shutil.which("redis-server"), reason="Redis is not installed")
def test_redis_cluster_loses_acknowledged_writes_when_a_master_is_killed_at_the_wrong_moment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fault_lifecycle = ExternalTarget.fault_lifecycle

    def wait_for_failover(target: ExternalTarget, fault: PlannedFault) -> Iterator[int]:
        """Keep the master down until failover, which can be slow on a busy host."""
        lifecycle = fault_lifecycle(target, fault)
        yield next(lifecycle)
        if fault.kind is FaultKind.KILL:
            with redis.Redis.from_url(f"redis://{sorted(target.nodes)[3]}") as replica:
                wait_until(lambda: replica.info("replication")["role"] == "master")
        yield from lifecycle

    monkeypatch.setattr(ExternalTarget, "fault_lifecycle", wait_for_failover)
    with redis_cluster(tmp_path / "redis") as url:
        plan = Plan(
            workload="set",
            seed=A_REPLICA_RETURNS_WHILE_ITS_MASTER_IS_GONE,
            seconds=8,
            clients=4,
            rate_hz=200,
            faults=(FaultKind.KILL, FaultKind.RESTART),
            target=url,
        )
        verdict = run_check(plan, out=tmp_path / "run").verdict
    assert verdict.result is Result.INVALID, verdict.why
    assert verdict.violations[0].guarantee is Guarantee.DURABILITY
    assert "was acknowledged and then lost" in verdict.why
