"""Fault injection for a kvctl cluster, using the same mechanisms as the CLI commands.

The `topology` fault bootstraps a temporary node and then decommissions it, so that token ranges
stream to the node and back. Any temporary node that remains at the end of the run is decommissioned
then.

Clock skew, a slow disk and a full disk are simulated inside the node. Corruption is real: the
process crashes right after a commit, and then a bit in its files is flipped or its log is
truncated. On a user's cluster, a `LastCopyGuard` spares a disk that may hold the last copy of a
record. The fault is then only a crash.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import Literal

from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.membership.manager import Members
from kvctl.engine.base import STATUS_TIMEOUT_S
from kvctl.engine.change_request import bootstrap_request, decommission_request
from kvctl.engine.faults import FaultOptions
from kvctl.engine.link_selectors import LinkSelector
from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.targets.fault_schedule import DiskFault, FaultKind, PlannedFault
from kvctl.extensions.targets.target import FaultLifecycle
from kvctl.processes.discovery import GRACE_S
from kvctl.processes.polling import poll
from kvctl_node.config.node_layout import DATABASE_FILE
from kvctl_node.errors import StoreError
from kvctl_node.protocol.host_fault import AFTER_COMMIT_CRASH_POINT, MACHINE_FAULT, MachineFault

CHANGE_TIMEOUT_S = 30.0
"""The time limit for a membership change to start. After that, other faults must end first."""
CRASH_TIMEOUT_S = 2.0
"""The time to wait for a node to crash after a commit. It is killed if it commits nothing."""
OPEN_TIMEOUT_S = 15.0
"""The time for a restarted node to open its storage or reject it as corrupt."""
POLL_INTERVAL_S = 0.05


class LastCopyGuard:
    """The check that precedes each step of a disk fault that could destroy a user's data."""

    def __init__(self, cluster: BuiltinEngine) -> None:
        self._cluster = cluster
        self.skipped: dict[int, str] = {}
        """A description of the step that was skipped, by fault ID."""
        self.has_skipped_wipe = False

    def allows(self, step: Literal["corrupt", "wipe"], fault: PlannedFault) -> bool:
        """Return whether the step is safe. The node must be down, so that it gets no new writes."""
        [node] = fault.nodes
        if not self._cluster.has_last_copies(node):
            return True
        self.skipped[fault.id] = (
            f"did not {step} the disk of {node}, which may hold the last copy of some data"
        )
        self.has_skipped_wipe |= step == "wipe"
        return False


def fault_lifecycle(
    cluster: BuiltinEngine, fault: PlannedFault, guard: LastCopyGuard | None = None
) -> FaultLifecycle:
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
            if fault.kind is FaultKind.KILL:
                down = cluster.kill(*fault.nodes)
            else:
                down = cluster.stop(*fault.nodes, grace_s=GRACE_S)
            yield 0
            if down:  # Without names, `start` would end the overlapping faults on all nodes.
                cluster.start(*down, wait=False)
            yield len(down)
        case FaultKind.PARTITION:
            links = LinkSelector.parse("partition", [fault.nodes])
            injected = cluster.inject_fault(links, FaultOptions(drop=True))
            yield 0
            yield sum(healed.hits for healed in cluster.heal(injected))
        case FaultKind.LINK:
            links = LinkSelector.parse("link", [[f"{node}<>*" for node in fault.nodes]])
            effect = FaultOptions(
                loss=fault.loss, delay_ms=fault.delay_ms, jitter_ms=fault.delay_ms // 2
            )
            injected = cluster.inject_fault(links, effect)
            yield 0
            yield sum(healed.hits for healed in cluster.heal(injected))
        case FaultKind.DISK if DiskFault(fault.disk_fault).corrupts_data:
            yield from _corrupt_disk(cluster, fault, guard)
        case _:
            yield from _simulate(cluster, fault)


class TemporaryNodes:
    """The nodes that `topology` faults add to a cluster and later decommission."""

    def __init__(self, members: Members) -> None:
        self._members = members
        self._names: list[str] = []

    def lifecycle(self) -> FaultLifecycle:
        """Bootstrap a node, then start to decommission it. Raise `StoreError` on failure."""
        change = bootstrap_request(self._members.config)
        # Record the names first, because the change may still be decided after `begin` times out.
        self._names += [spec.name for spec in change.joining]
        moves = self._members.begin(change, timeout_s=CHANGE_TIMEOUT_S).moves
        yield 0
        with suppress(StoreError):  # A node is down; `decommission_all` runs later.
            self._members.wait_and_finalize(timeout_s=CHANGE_TIMEOUT_S)
            moves += self._begin_decommission()
        yield moves

    def decommission_all(self, timeout_s: float) -> None:
        """Decommission all temporary nodes synchronously. Raise `StoreError` on failure."""
        if self._names:
            self._members.wait_and_finalize(timeout_s=timeout_s)
            if self._begin_decommission():
                self._members.wait_and_finalize(timeout_s=timeout_s)
            self._names.clear()

    def _begin_decommission(self) -> int:
        """Start to decommission the temporary nodes, and return the number of replicas to move."""
        config = self._members.config
        present = [spec.name for spec in config.nodes if spec.name in self._names]
        if not present:
            return 0
        return self._members.begin(
            decommission_request(config, present), timeout_s=CHANGE_TIMEOUT_S
        ).moves


# ------------------------------------------------------------------ host faults


def _simulate(cluster: BuiltinEngine, fault: PlannedFault) -> FaultLifecycle:
    """Inject and then heal clock skew, a slow disk or a full disk."""
    effect = FaultOptions(
        skew_ms=fault.offset_ms,
        disk_delay_ms=fault.delay_ms,
        disk_full=fault.disk_fault == DiskFault.FULL,
    )
    injected = cluster.inject_fault(LinkSelector.parse(fault.kind.value, [fault.nodes]), effect)
    yield 0
    hits = sum(healed.hits for healed in cluster.heal(injected))
    yield len(injected.told) if fault.kind is FaultKind.CLOCK else hits


def _crash_after_next_commit(cluster: BuiltinEngine, node: str) -> None:
    with cluster.admin_client() as nodes:
        nodes.query_one(node, MACHINE_FAULT, MachineFault(dies_at=AFTER_COMMIT_CRASH_POINT))


def _corrupt_disk(
    cluster: BuiltinEngine, fault: PlannedFault, guard: LastCopyGuard | None
) -> FaultLifecycle:
    [node] = fault.nodes
    with suppress(ClusterUnreachableError):  # A busy node can crash before it replies.
        _crash_after_next_commit(cluster, node)
    for _ in poll(CRASH_TIMEOUT_S, every_s=POLL_INTERVAL_S):
        if not cluster.status(timeout_s=STATUS_TIMEOUT_S).node(node).pid:
            break
    cluster.kill(node)
    if guard is not None and not guard.allows("corrupt", fault):
        yield 0
        cluster.start(node, wait=False)
        yield 1  # The crash affected one process.
        return
    corrupt = flip_bit if fault.disk_fault == DiskFault.BIT else truncate_log
    hits = corrupt(cluster.directory.node(node), fault.id)
    yield 0
    # Do not wait: the node serves only after other replicas have verified its data, and they may be
    # down until later.
    cluster.start(node, wait=False)
    for _ in poll(OPEN_TIMEOUT_S, every_s=POLL_INTERVAL_S):
        status = cluster.status(timeout_s=STATUS_TIMEOUT_S).node(node)
        if not status.pid and (guard is None or guard.allows("wipe", fault)):
            # The node cannot start from the corrupt disk, so replace the disk.
            cluster.wipe(node, force=True)
            cluster.start(node, wait=False)
        if not status.pid or status.snapshot is not None:
            break
    yield hits


def flip_bit(home: Path, choice: int) -> int:
    """Flip a bit in the middle of a node's newest SSTable, or of its log if it has no SSTable.

    `choice` selects the bit within the byte. Return 1, or 0 if there is nothing to corrupt.
    """
    tables = sorted((home / "sstables").glob("*.sqlite"), key=lambda path: path.stat().st_mtime)
    path = tables[-1] if tables else _wal_path(home)
    content = bytearray(path.read_bytes() if path.exists() else b"")
    if not content:
        return 0
    content[len(content) // 2] ^= 1 << choice % 8
    path.write_bytes(content)
    return 1


def truncate_log(home: Path, choice: int) -> int:
    """Truncate a node's log, like a disk that acknowledged writes and then lost them.

    `choice` selects the amount, from a tenth to a half. Return 1, or 0 if there is no log.
    """
    path = _wal_path(home)
    size = path.stat().st_size if path.exists() else 0
    if size:
        os.truncate(path, size - size * (1 + choice % 5) // 10)
    return int(size > 0)


def _wal_path(home: Path) -> Path:
    """Return SQLite's write-ahead log, which survives a crash but not a clean stop."""
    return home / f"{DATABASE_FILE}-wal"
