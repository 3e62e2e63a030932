"""Redis Cluster under the same check as kvctl: it loses writes, and the check finds that out."""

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
"""With this seed the replicas are stopped, writes go on, and then the first master is killed just
before the replicas return: one of them takes over with what it knew."""


@pytest.mark.skipif(not shutil.which("redis-server"), reason="there is no Redis here")
def test_redis_cluster_loses_acknowledged_writes_when_a_master_is_killed_at_the_wrong_moment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    course_of = ExternalTarget.fault_lifecycle

    def until_replaced(target: ExternalTarget, fault: PlannedFault) -> Iterator[int]:
        """On a busy machine the master would be back before its replica has taken over."""
        course = course_of(target, fault)
        yield next(course)
        if fault.kind is FaultKind.KILL:
            with redis.Redis.from_url(f"redis://{sorted(target.nodes)[3]}") as replica:
                wait_until(lambda: replica.info("replication")["role"] == "master")
        yield from course

    monkeypatch.setattr(ExternalTarget, "fault_lifecycle", until_replaced)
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
