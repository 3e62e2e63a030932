"""Fault injection for a kvctl cluster, using the same mechanisms as the CLI commands.

The `topology` fault bootstraps a temporary node and then decommissions it, so that token ranges
stream to the node and back. Any temporary node that remains at the end of the run is decommissioned
then.

Clock skew, a slow disk and a full disk are simulated inside the node. Corruption is real: the
process crashes right after a commit, and then a bit in its files is flipped or its log is
truncated.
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
"""The time limit for a membership change to start. After that, other faults must end first."""
DIES_WITHIN_S = 2.0
"""The time to wait for a node to crash after a commit. It is killed if it commits nothing."""
OPENS_WITHIN_S = 15.0
"""The time for a restarted node to open its storage or reject it as corrupt."""
LOOK_EVERY_S = 0.05
MENDED_WITHIN_S = 15.0
"""The time to retry clearing a fault, since a node with a slow disk can miss a request timeout."""


def course_of(cluster: ClusterManager, fault: PlannedFault) -> Course:
    """Inject and then heal any fault except `topology`. Raise `StoreError` on failure."""
    match fault.kind:
        case FaultKind.PAUSE:
            paused = cluster.pause(*fault.nodes)
            yield 0
            for node in (
                cluster.running_pids().keys() & paused
            ):  # A corruption fault kills its node.
                cluster.resume(node)
            yield len(paused)
        case FaultKind.KILL | FaultKind.RESTART:
            take_down = cluster.kill if fault.kind is FaultKind.KILL else cluster.stop
            down = take_down(*fault.nodes)
            yield 0
            cluster.start(*down, wait=False)
            yield len(down)
        case FaultKind.PARTITION:
            injected = cluster.partition(fault.nodes)
            yield 0
            yield sum(healed.hits for healed in cluster.heal(injected))
        case FaultKind.LINK:
            injected = cluster.link(
                *(f"{node}<>*" for node in fault.nodes),
                loss=fault.loss,
                delay_ms=fault.delay_ms,
                jitter_ms=fault.delay_ms // 2,
            )
            yield 0
            yield sum(healed.hits for healed in cluster.heal(injected))
        case FaultKind.DISK if DiskHarm(fault.harm).damages:
            yield from _damage(cluster, fault)
        case _:
            yield from _simulate(cluster, fault)


class Newcomers:
    """The nodes that `topology` faults add to a cluster and later decommission."""

    def __init__(self, members: Members) -> None:
        self._members = members
        self._here: list[str] = []

    def course(self) -> Course:
        """Bootstrap a node, then start to decommission it. Raise `StoreError` on failure."""
        change = joining(self._members.config)
        # Record the names first, because the change may still be decided after `begin` times out.
        self._here += [spec.name for spec in change.joining]
        moves = self._members.begin(change, timeout_s=CHANGE_S).moves
        yield 0
        with suppress(StoreError):  # A node is down; `decommission_all` runs later.
            self._members.see_through(timeout_s=CHANGE_S)
            moves += self._begin_leaving()
        yield moves

    def send_away(self, timeout_s: float) -> None:
        """Decommission all temporary nodes synchronously. Raise `StoreError` on failure."""
        if self._here:
            self._members.see_through(timeout_s=timeout_s)
            if self._begin_leaving():
                self._members.see_through(timeout_s=timeout_s)
            self._here.clear()

    def _begin_leaving(self) -> int:
        """Start to decommission the nodes. Return the number of replicas to move, or 0 if none."""
        config = self._members.config
        present = [spec.name for spec in config.nodes if spec.name in self._here]
        if not present:
            return 0
        return self._members.begin(leaving(config, present), timeout_s=CHANGE_S).moves


# ------------------------------------------------------------------ host faults


def _simulate(cluster: ClusterManager, fault: PlannedFault) -> Course:
    """Inject and then heal clock skew, a slow disk or a full disk."""
    [node] = fault.nodes
    host_fault = MachineFault(
        clock_offset_ms=fault.offset_ms,
        commit_delay_ms=fault.delay_ms,
        disk_full=fault.harm == DiskHarm.FULL,
    )
    _set(cluster, node, host_fault)
    yield 0
    hits = 0
    for _ in looks(MENDED_WITHIN_S, every_s=LOOK_EVERY_S):
        try:
            hits = _set(cluster, node, MachineFault())
        except ClusterUnreachableError:
            if node in cluster.running_pids():
                continue
            break  # Another fault stopped the node, which also cleared this fault.
        hits = 1 if fault.kind is FaultKind.CLOCK else hits
        break
    yield hits


def _set(cluster: ClusterManager, node: str, fault: MachineFault) -> int:
    """Replace the node's host fault, and return the hits of the previous one."""
    with cluster.asking() as nodes:
        return nodes.ask_one(node, MACHINE_FAULT, fault).hits


def _damage(cluster: ClusterManager, fault: PlannedFault) -> Course:
    [node] = fault.nodes
    with suppress(ClusterUnreachableError):  # A busy node can crash before it replies.
        _set(cluster, node, MachineFault(dies_at=AFTER_A_COMMIT))
    for _ in looks(DIES_WITHIN_S, every_s=LOOK_EVERY_S):
        if not cluster.status().node(node).pid:
            break
    cluster.kill(node)
    corrupt = flip_bit if fault.harm == DiskHarm.BIT else cut_tail
    hits = corrupt(cluster.directory.node(node), fault.id)
    yield 0
    # Do not wait: the node serves only after other replicas have verified its data, and they may be
    # down until later.
    cluster.start(node, wait=False)
    for _ in looks(OPENS_WITHIN_S, every_s=LOOK_EVERY_S):
        status = cluster.status().node(node)
        if not status.pid:
            # The node cannot start from the corrupt disk, so replace the disk.
            cluster.wipe(node)
            cluster.start(node, wait=False)
        if not status.pid or status.snapshot is not None:
            break
    yield hits


def flip_bit(home: Path, choice: int) -> int:
    """Flip a bit in the middle of a node's newest SSTable, or of its log if it has no SSTable.

    `choice` selects the bit within the byte. Return 1, or 0 if there is nothing to corrupt.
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
    """Truncate a node's log, like a disk that acknowledged writes and then lost them.

    `choice` selects the amount, from a tenth to a half. Return 1, or 0 if there is no log.
    """
    path = _log_of(home)
    size = path.stat().st_size if path.exists() else 0
    if size:
        os.truncate(path, size - size * (1 + choice % 5) // 10)
    return int(size > 0)


def _log_of(home: Path) -> Path:
    """Return SQLite's write-ahead log, which survives a crash but not a clean stop."""
    return home / f"{DATABASE_FILE}-wal"
