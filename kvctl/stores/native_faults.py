"""Injects the faults of a schedule into a cluster of kvctl, in the same way as the commands.

With the fault `topology` a server joins and leaves: partitions move to it and back. A server that
is left at the end of the run leaves then.

A wrong clock, a slow disk and a full disk are simulated inside the node. Damage is real: the
process dies right after a commit, then one bit of its files is flipped, or the end of its log is
cut off.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from kvctl.cluster.manager import ClusterManager
from kvctl.cluster.membership.change_request import joining, leaving
from kvctl.cluster.membership.manager import Members
from kvctl.cluster.monitoring.admin_connections import looks
from kvctl.errors import ClusterUnreachableError
from kvctl.stores.fault_schedule import DiskHarm, FaultKind, PlannedFault
from kvctl.stores.target import Course
from kvctl_node.config.node_layout import DATABASE_FILE
from kvctl_node.errors import StoreError
from kvctl_node.protocol.host_fault import AFTER_A_COMMIT, MACHINE_FAULT, MachineFault

CHANGE_S = 30.0
"""Time limit for a change of members to begin; after that, other faults have to end first."""
DIES_WITHIN_S = 2.0
"""If the node commits nothing in this time, it is killed anyway."""
OPENS_WITHIN_S = 15.0
"""In this time a node has opened its disk, or refused to."""
LOOK_EVERY_S = 0.05
MENDED_WITHIN_S = 15.0
"""A node with a slow disk answers late, and on a busy machine too late for one question."""


def course_of(cluster: ClusterManager, fault: PlannedFault) -> Course:
    """The course of any fault but `topology`. Raises `StoreError`."""
    match fault.kind:
        case FaultKind.PAUSE:
            paused = cluster.pause(*fault.nodes)
            yield 0
            for node in cluster.running_pids().keys() & paused:  # damage kills its node
                cluster.resume(node)
            yield len(paused)
        case FaultKind.KILL | FaultKind.RESTART:
            take_away = cluster.kill if fault.kind is FaultKind.KILL else cluster.stop
            gone = take_away(*fault.nodes)
            yield 0
            cluster.start(*gone, wait=False)
            yield len(gone)
        case FaultKind.PARTITION:
            injected = cluster.partition(fault.nodes)
            yield 0
            yield sum(one.hits for one in cluster.heal(injected))
        case FaultKind.LINK:
            injected = cluster.link(
                *(f"{node}<>*" for node in fault.nodes),
                loss=fault.loss,
                delay_ms=fault.delay_ms,
                jitter_ms=fault.delay_ms // 2,
            )
            yield 0
            yield sum(one.hits for one in cluster.heal(injected))
        case FaultKind.DISK if DiskHarm(fault.harm).damages:
            yield from _damage(cluster, fault)
        case _:
            yield from _simulate(cluster, fault)


class Newcomers:
    """Servers that join a cluster for a while."""

    def __init__(self, members: Members) -> None:
        self._members = members
        self._here: list[str] = []

    def course(self) -> Course:
        """A server joins, and leaves again. Raises `StoreError`."""
        wanted = joining(self._members.config)
        # Before `begin`: after a timeout the nodes may still decide to add them.
        self._here += [spec.name for spec in wanted.joining]
        moves = self._members.begin(wanted, timeout_s=CHANGE_S).moves
        yield 0
        with suppress(StoreError):  # some server is down; `send_away` comes later
            self._members.see_through(timeout_s=CHANGE_S)
            moves += self._begin_leaving()
        yield moves

    def send_away(self, timeout_s: float) -> None:
        """Remove all of them, and wait until they are gone. Raises `StoreError`."""
        if self._here:
            self._members.see_through(timeout_s=timeout_s)
            if self._begin_leaving():
                self._members.see_through(timeout_s=timeout_s)
            self._here.clear()

    def _begin_leaving(self) -> int:
        """Begin to remove them. Returns the number of replicas that move; 0 if none is left."""
        config = self._members.config
        there = [spec.name for spec in config.nodes if spec.name in self._here]
        if not there:
            return 0
        return self._members.begin(leaving(config, there), timeout_s=CHANGE_S).moves


# ------------------------------------------------------------------ the machine under a node


def _simulate(cluster: ClusterManager, fault: PlannedFault) -> Course:
    """A wrong clock, a slow or a full disk."""
    [node] = fault.nodes
    wanted = MachineFault(
        clock_offset_ms=fault.offset_ms,
        commit_delay_ms=fault.delay_ms,
        disk_full=fault.harm == DiskHarm.FULL,
    )
    _set(cluster, node, wanted)
    yield 0
    hits = 0
    for _ in looks(MENDED_WITHIN_S, every_s=LOOK_EVERY_S):
        try:
            hits = _set(cluster, node, MachineFault())
        except ClusterUnreachableError:
            if node in cluster.running_pids():
                continue
            break  # another fault stopped the node, and with it this fault
        hits = 1 if fault.kind is FaultKind.CLOCK else hits
        break
    yield hits


def _set(cluster: ClusterManager, node: str, fault: MachineFault) -> int:
    """Set a fault. Returns the hits of the previous one."""
    with cluster.asking() as nodes:
        return nodes.ask_one(node, MACHINE_FAULT, fault).hits


def _damage(cluster: ClusterManager, fault: PlannedFault) -> Course:
    [node] = fault.nodes
    with suppress(ClusterUnreachableError):  # a busy node dies in the turn that would answer
        _set(cluster, node, MachineFault(dies_at=AFTER_A_COMMIT))
    for _ in looks(DIES_WITHIN_S, every_s=LOOK_EVERY_S):
        if not cluster.status().node(node).pid:
            break
    cluster.kill(node)
    damage = flip_bit if fault.harm == DiskHarm.BIT else cut_tail
    hits = damage(cluster.directory.node(node), fault.id)
    yield 0
    # It serves when other owners have vouched for its copies, and those may be down until later.
    cluster.start(node, wait=False)
    for _ in looks(OPENS_WITHIN_S, every_s=LOOK_EVERY_S):
        found = cluster.status().node(node)
        if not found.pid:
            # The node refuses to start from this disk, so it gets a new one.
            cluster.wipe(node)
            cluster.start(node, wait=False)
        if not found.pid or found.snapshot is not None:
            break
    yield hits


def flip_bit(home: Path, choice: int) -> int:
    """Flip a bit in the middle of a node's newest table, or of its log if there is none yet.

    `choice`: which bit. Returns the number of flipped bits; 0 if there is neither.
    """
    tables = sorted((home / "sstables").glob("*.sqlite"), key=lambda path: path.stat().st_mtime)
    path = tables[-1] if tables else _log_of(home)
    content = bytearray(path.read_bytes() if path.exists() else b"")
    if not content:
        return 0
    content[len(content) // 2] ^= 1 << choice % 8
    path.write_bytes(content)
    return 1


def cut_tail(home: Path, choice: int) -> int:
    """Cut off the end of a node's log, like a disk that confirmed writes and then lost them.

    `choice`: how much, from a tenth to a half. Returns 1, or 0 if there is no log.
    """
    path = _log_of(home)
    size = path.stat().st_size if path.exists() else 0
    if size:
        os.truncate(path, size - size * (1 + choice % 5) // 10)
    return int(size > 0)


def _log_of(home: Path) -> Path:
    """SQLite's write-ahead log, which a process leaves behind if it is killed, not if it stops."""
    return home / f"{DATABASE_FILE}-wal"
