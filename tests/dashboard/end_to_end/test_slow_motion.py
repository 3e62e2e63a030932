"""Slow motion on real nodes: the key, the lease, and the commands that name it."""

import os
import time
from collections.abc import Iterator

import pytest

from kvctl.api import Cluster
from kvctl.cli.app import main
from kvctl.cluster import slow_motion
from kvctl.cluster.slow_motion import SlowMotionLease, end_slow_motion, is_slow_motion
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.cli import create_live_app
from kvctl.errors import WaitTimeoutError
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.app import LabApp
from kvctl.paths import ClusterDirectory, open_cluster
from kvctl_node.config.node_layout import SLOW_MOTION_FILE
from kvctl_node.runtime.slow_motion_lease import LEASE_S
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_app
from tests.dashboard.scripted_feed import ScriptedFeed
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

KEYS = 200


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    with Cluster(nodes=3) as cluster, cluster.client() as client:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        for number in range(KEYS):
            client.put(f"key{number}", "v", w=3)
        yield cluster


@pytest.fixture
def directory(tmp_path, monkeypatch: pytest.MonkeyPatch) -> ClusterDirectory:
    monkeypatch.setattr(slow_motion, "RENEWAL_INTERVAL_S", 0.01)
    return ClusterDirectory(tmp_path)


def age_lease(directory: ClusterDirectory, seconds: float) -> None:
    renewed_s = time.time() - seconds
    os.utime(directory.path / SLOW_MOTION_FILE, (renewed_s, renewed_s))


def test_a_wiped_node_is_slow_from_its_start_until_the_key_is_pressed_again(
    cluster: Cluster,
) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: "SLOW MOTION" in dashboard.rows[0])
        cluster.heal()
        cluster.wipe("n3", wait=False)
        wait_until(lambda: cluster.status().node("n3").keys)
        assert cluster.status().node("n3").keys < KEYS
        with pytest.raises(WaitTimeoutError, match="slow motion"):
            cluster.wait("converged", timeout_s=0.2)
        await dashboard.press("Z")
        cluster.wait("converged")
        assert not cluster.status().slow_motion
        await dashboard.until(lambda: "SLOW MOTION" not in dashboard.rows[0])
        await dashboard.press("Z")
        assert cluster.status().slow_motion

    app = create_live_app(cluster.name, paints_per_s=0)
    app.starts_in_slow_motion = True
    run_app(scenario, app, (80, 24))
    assert not is_slow_motion(open_cluster(cluster.name)[0]), "quitting must end it"


@pytest.mark.ci
def test_a_quick_recovery_gets_a_tip_and_any_writable_dashboard_ends_slow_motion(
    cluster: Cluster, capsys: pytest.CaptureFixture[str]
) -> None:
    def shows_tip(dashboard: Dashboard) -> bool:
        dashboard.app.slow_motion.poll()
        return "press Z" in dashboard.text

    async def read_only(dashboard: Dashboard) -> None:
        await dashboard.press("Z")
        assert "read-only" in dashboard.text and is_slow_motion(directory)

    async def writable(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: "SLOW MOTION" in dashboard.rows[0])
        await dashboard.press("Z")
        wait_until(lambda: not lease.is_held)
        await dashboard.until(lambda: "SLOW MOTION" not in dashboard.rows[0])
        assert not shows_tip(dashboard)
        cluster.wipe("n3")
        await dashboard.until(lambda: shows_tip(dashboard))

    directory, _ = open_cluster(cluster.name)
    lease = SlowMotionLease(directory)
    try:
        run_app(read_only, create_live_app(cluster.name, paints_per_s=0, read_only=True))
        wait_until(lambda: cluster.status().slow_motion)
        assert main(["-c", cluster.name, "status"]) == 0
        assert "slow motion" in capsys.readouterr().err
        run_app(writable, create_live_app(cluster.name, paints_per_s=0))
    finally:
        lease.release()


@pytest.mark.ci
def test_nodes_resume_full_speed_when_the_lease_is_not_renewed(cluster: Cluster) -> None:
    directory, _ = open_cluster(cluster.name)
    (directory.path / SLOW_MOTION_FILE).touch()
    wait_until(lambda: cluster.status().slow_motion)
    age_lease(directory, LEASE_S)
    wait_until(lambda: not cluster.status().slow_motion)


def test_the_holder_renews_its_lease(directory: ClusterDirectory) -> None:
    lease, path = SlowMotionLease(directory), directory.path / SLOW_MOTION_FILE
    first_ns = path.stat().st_mtime_ns
    wait_until(lambda: path.stat().st_mtime_ns > first_ns)
    lease.release()
    assert not path.exists()


def test_a_holder_that_was_suspended_does_not_revive_its_lease(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    lease, now = SlowMotionLease(directory), time.time
    monkeypatch.setattr(time, "time", lambda: now() + LEASE_S + 1)
    wait_until(lambda: not lease.is_held)
    assert not (directory.path / SLOW_MOTION_FILE).exists()


def test_a_holder_leaves_the_lease_of_its_successor_alone(directory: ClusterDirectory) -> None:
    first = SlowMotionLease(directory)
    end_slow_motion(directory)
    second = SlowMotionLease(directory)
    wait_until(lambda: not first.is_held)
    first.release()
    assert second.is_held and is_slow_motion(directory)
    second.release()


@pytest.mark.ci
@pytest.mark.parametrize("kind", ["recording", "lab"])
def test_there_is_no_slow_motion_without_a_real_cluster(kind: str) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("Z")
        assert ("lab" if kind == "lab" else "read-only") in dashboard.app.status.message

    feed = ScriptedFeed(*busy_cluster())
    app = KvctlApp(feed, clock=lambda: NOW_MS, paints_per_s=0)
    run_app(scenario, LabApp(Run(), paints_per_s=0) if kind == "lab" else app)


@pytest.mark.ci
def test_the_option_is_rejected_where_it_cannot_work(
    cluster: Cluster, capsys: pytest.CaptureFixture[str]
) -> None:
    for option in ("--read-only", "--replay=x.kvrec", "--web"):
        assert main(["-c", cluster.name, "dashboard", "--slow-motion", option]) == 2
        assert "cannot be used together" in capsys.readouterr().err
