"""Tests that cut the power of a real file system under a running cluster."""

import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest

import kvctl
from kvctl.api import Cluster
from kvctl_node.errors import StoreError
from kvctl_node.protocol.admin_messages import CHANGES
from tests.cluster.manage.loop_disk import LoopDisk
from tests.support.waiting import wait_until

FOUNDERS = ("n1", "n2", "n3")
MARKER_LAG_S = 0.5
"""How long after its last sync a commit marker must change to look like a copy."""


@pytest.fixture
def disk(tmp_path):
    try:
        disk = LoopDisk(tmp_path)
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"cannot mount an ext4 image: {getattr(error, 'stderr', error)}")
    yield disk
    disk.close()


def reports(disk):
    with Cluster(name="default", home=disk.home).admin_client() as nodes:
        return nodes.broadcast(CHANGES)


def founders_disks(disk):
    return {name: report.uuid for name, report in reports(disk).items() if name in FOUNDERS}


@contextmanager
def writes_until_power_fails(disk):
    """Yield a growing list of acknowledged keys, and cut the power at the end of the block."""
    keys = []

    def write():
        with kvctl.connect(home=disk.home) as client:
            while is_powered:
                key = f"{'lock/' if len(keys) % 2 else ''}{time.monotonic_ns()}"
                with suppress(StoreError):
                    client.put(key, key)
                    keys.append(key)

    with ThreadPoolExecutor() as pool:
        is_powered, started_s = True, time.monotonic()
        writer = pool.submit(write)
        try:
            wait_until(lambda: len(keys) >= 20 and time.monotonic() > started_s + MARKER_LAG_S)
            yield keys
            disk.kill_processes()
        finally:
            is_powered = False
    writer.result()
    disk.cut_power()


def missing(disk, keys):
    with kvctl.connect(home=disk.home) as client:
        return [key for key in keys if client.get(key).value != key.encode()]


def create(disk, durability):
    disk.kvctl("up", "-n3", "--mode=strict", "--linearizable=lock/", "--durability", durability)


def is_in(disk, step):
    responses = reports(disk)
    if step == "vote":
        return all(name in responses and responses[name].voting for name in FOUNDERS)
    return any(report.phase == step for report in responses.values())


@pytest.mark.ci
def test_default_settings_keep_every_write_and_lock(disk):
    disk.kvctl("up", "-n3", "--linearizable=lock/")
    with writes_until_power_fails(disk) as keys, kvctl.connect(home=disk.home) as client:
        client.put("lock/held", "ann", if_absent=True)
        written = len(keys)  # A ballot may have forced a sync, so write more after it.
        wait_until(lambda: len(keys) >= written + 20)
    disk.kvctl("up")
    assert missing(disk, keys) == []
    with kvctl.connect(home=disk.home) as client:
        with pytest.raises(kvctl.ConditionFailedError):
            client.put("lock/held", "ben", if_absent=True)
        assert client.get("lock/held").value == b"ann"


@pytest.mark.long
def test_recovery_with_fsync_is_an_ordinary_restart(disk):
    create(disk, "fsync")
    before = founders_disks(disk)
    with writes_until_power_fails(disk) as keys:
        pass
    disk.kvctl("start", "n1", "n2")
    assert missing(disk, keys) == []
    disk.kvctl("up")
    assert founders_disks(disk) == before
    disk.kvctl("node", "add", "--plan")


@pytest.mark.long
def test_new_cluster_and_its_settings_survive(disk):
    disk.kvctl("up", "-n3")
    before = founders_disks(disk)
    disk.kvctl("config", "set", "mode=strict")
    disk.cut_power(after_journal_commit=False)
    disk.kvctl("up")
    assert Cluster(name="default", home=disk.home).config.quorum.mode == "strict"
    assert founders_disks(disk) == before


@pytest.mark.long
@pytest.mark.parametrize(
    ("durability", "change", "step", "members"),
    [
        ("fsync", "add", "vote", {*FOUNDERS, "n4"}),
        ("os", "add", "pending", {*FOUNDERS, "n4"}),
        ("fsync", "replace n3", "switched", {"n1", "n2", "n4"}),
    ],
    ids=["vote", "streaming", "handoff"],
)
def test_membership_change_resumes(disk, durability, change, step, members):
    create(disk, durability)
    before = founders_disks(disk)
    with writes_until_power_fails(disk) as keys:
        disk.kvctl("link", "*<>*", "--delay", "250ms")
        command = disk.spawn("node", *change.split())
        wait_until(lambda: is_in(disk, step))
    command.communicate()
    disk.kvctl("heal")
    disk.kvctl("up")
    wait_until(lambda: all(r.members.keys() == members for r in reports(disk).values()))
    disk.kvctl("wait", "converged", "--timeout", "60s")
    assert founders_disks(disk).items() <= before.items()
    assert durability == "os" or missing(disk, keys) == []


@pytest.mark.long
@pytest.mark.parametrize(
    ("step", "remedy"), [("vote", "up"), ("pending", "up"), ("pending", "fix")]
)
def test_cluster_recovers_if_all_disks_are_stale_during_a_change(disk, step, remedy):
    create(disk, "fsync")
    before = founders_disks(disk)
    with writes_until_power_fails(disk) as keys:
        disk.kvctl("link", "*<>*", "--delay", "250ms")
        command = disk.spawn("node", "add")
        wait_until(lambda: is_in(disk, step))
    command.communicate()
    subprocess.run(["chmod", "-R", "u+r", disk.home], check=True)
    disk.kvctl("heal")
    if remedy == "up":
        disk.kvctl("up")
    else:
        disk.kvctl("start", *FOUNDERS, "n4")
        assert "stalled_change" in disk.spawn("doctor", "--fix").communicate()[0]
    wait_until(
        lambda: all(r.members.keys() == reports(disk).keys() for r in reports(disk).values())
    )
    disk.kvctl("wait", "converged", "--timeout", "60s")
    assert founders_disks(disk).items().isdisjoint(before.items())
    disk.kvctl("node", "add")
    assert missing(disk, keys) == []
