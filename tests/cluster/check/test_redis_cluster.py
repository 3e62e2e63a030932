"""Tests that the check detects Redis Cluster losing acknowledged writes."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from kvctl.extensions.check import Guarantee, Result
from kvctl.extensions.check_runner.options import Plan
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl.extensions.targets.process_faults import ExternalTarget
from tests.cluster.check.external_stores import redis_cluster
from tests.support.checked_runs import run_check
from tests.support.waiting import wait_until

STALE_FAILOVER_SEED = 38356
"""With this seed, the replicas are stopped while writes continue. The first master is killed just
before they return, so a stale replica takes over.
"""


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("redis-server"), reason="Redis is not installed")
def test_redis_cluster_loses_acknowledged_writes_on_failover_to_a_stale_replica(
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
            seed=STALE_FAILOVER_SEED,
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
