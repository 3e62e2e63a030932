"""Tests that cut the power of a real file system under a running cluster."""

import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import cycle, islice

import pytest

import kvctl
from kvctl.api import Cluster
from kvctl_node.causality.causal_context import split_actor
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.errors import StoreError
from kvctl_node.protocol.admin_messages import CHANGES
from kvctl_node.storage.damaged_store import DamagedStore
from kvctl_node.storage.lost_found import LostFound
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


class Writer:
    """A client of one node, which overwrites one key and increments one counter."""

    def __init__(self, disk, node):
        self._disk, self.node = disk, node
        self.key, self.counter = f"key-{node}", f"counter-{node}"
        self.acked_value = self.acked_total = self.attempts = 0

    def write(self, client):
        self.attempts += 1
        client.put(self.key, str(self.attempts), via=self.node)
        self.acked_value = self.attempts
        client.increment(self.counter, self.attempts, via=self.node)
        self.acked_total += self.attempts

    def write_until_failure(self):
        with kvctl.connect(home=self._disk.home, timeout_s=3) as client, suppress(StoreError):
            while True:
                self.write(client)

    def is_replicated_early(self, client, peer, *, increments):
        """Return whether `peer` has a put or an increment that has not been acknowledged yet."""
        result = client.get(self.counter if increments else self.key, r=1, via=peer)
        acked = self.acked_total if increments else self.acked_value
        return any(int(value) > acked for value in result.values)

    def check(self, client):
        """Check that only the interrupted write is in doubt, and adopt its outcome."""
        value, total = (int(client.get(key, r=3).value) for key in (self.key, self.counter))
        assert value in (self.acked_value, self.attempts)
        assert total in (self.acked_total, self.acked_total + self.attempts)
        self.acked_total = total


def stored_dots(disk, node):
    """Return the value of each (key, dot) on a node's disk."""
    with DamagedStore(disk.home / "clusters/default/nodes" / node) as store:
        return {
            (entry.key, sibling.dot): sibling.value
            for entry in store.records()
            for sibling in decode_object(entry.record.content).siblings
        }


def cut_power_under_load(disk, writers, slow, *, increments):
    """Cut the power as soon as a replica has a write that `slow`'s node is still syncing."""
    peer = next(writer.node for writer in writers if writer is not slow)
    disk.kvctl("disk", slow.node, "--delay", "250ms")
    with ThreadPoolExecutor() as pool, kvctl.connect(home=disk.home) as client:
        before = slow.acked_total
        loads = [pool.submit(writer.write_until_failure) for writer in writers]
        try:
            wait_until(lambda: slow.acked_total > before)
            while not slow.is_replicated_early(client, peer, increments=increments):
                assert not any(load.done() for load in loads)
        finally:
            disk.kill_processes()
    for load in loads:
        load.result()
    disk.cut_power()


def count_forgotten_dots(dots):
    """Return how many dots are on a replica, but beyond the count on their coordinator's disk."""
    everywhere = {dot for on_disk in dots.values() for dot in on_disk}
    return sum(
        not any(
            (own_key, own.actor) == (key, dot.actor) and own.counter >= dot.counter
            for own_key, own in dots[split_actor(dot.actor)[0]]
        )
        for key, dot in everywhere
    )


@pytest.mark.parametrize(
    "cuts", [pytest.param(1, marks=pytest.mark.ci), pytest.param(12, marks=pytest.mark.long)]
)
def test_cuts_between_send_and_sync_lose_no_write_and_reuse_no_dot(disk, cuts):
    """Cut the power until `cuts` of the cuts have made a coordinator forget a dot."""
    disk.kvctl("up", "-n3")
    disks, writers = founders_disks(disk), [Writer(disk, name) for name in FOUNDERS]
    actors, hits = set(), 0
    for number, slow in enumerate(islice(cycle(writers), 10 * cuts)):
        cut_power_under_load(disk, writers, slow, increments=number % 2 == 1)
        dots = {name: stored_dots(disk, name) for name in FOUNDERS}
        hits += count_forgotten_dots(dots) > 0
        actors |= {dot.actor for on_disk in dots.values() for _, dot in on_disk}
        disk.kvctl("heal")
        disk.kvctl("up")
        with kvctl.connect(home=disk.home) as client:
            for writer in writers:
                writer.check(client)
                writer.write(client)
                on_disk = stored_dots(disk, writer.node)
                fresh = {key for key, dot in on_disk if dot.actor not in actors}
                assert fresh >= {writer.key.encode(), writer.counter.encode()}
        if hits == cuts:
            break
    assert hits == cuts
    assert founders_disks(disk) == disks, "no node took its disk for a stale one"
    entries = LostFound(disk.home / "clusters/default").entries()
    assert not any(note.may_be_last_copy for _, note in entries)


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
