"""The checks and warnings that keep starting or wiping a node from losing data unnoticed."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from os import geteuid
from os.path import lexists
from pathlib import Path

from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.state.locked_state import LockedState
from kvctl.errors import NodeStartError
from kvctl.text.node_names import summarize_list
from kvctl_node.config.node_layout import DATABASE_FILE, TABLES_DIRECTORY, read_exit_record
from kvctl_node.errors import DataDirectoryError
from kvctl_node.protocol.admin_messages import MERKLE_ROOTS, NoArguments
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.storage.disk.access import check_access, translate_os_error
from kvctl_node.storage.lost_found import LostFound


def check_permissions(state: LockedState, names: Sequence[str]) -> None:
    """Raise `NodeStartError` if this user cannot open the files of these nodes."""
    for name in names:
        try:
            check_access(state.directory.node(name))
        except DataDirectoryError as error:
            raise NodeStartError(f"cannot start {name}: {error.message}", error.hint) from error


def prepare_start(state: LockedState, names: Sequence[str]) -> None:
    """Check the directories of nodes that are about to start. Raises `NodeStartError`."""
    check_permissions(state, names)
    directory = state.directory
    if (owner := directory.path.stat().st_uid) != geteuid():
        state.caller.warn(
            f"{directory.path} belongs to user {owner}, who may be unable to open the files that "
            "these nodes create; run kvctl as that user instead"
        )
    for name in names:
        if state.run.node(name).ring_epoch and _is_missing_or_empty(directory.node(name)):
            try:
                LostFound(directory.path).add_loss(name, "the data directory was missing or empty")
            except OSError as error:
                failure = translate_os_error(error, directory.path)
                raise NodeStartError(failure.message, failure.hint) from error


def _is_missing_or_empty(path: Path) -> bool:
    """Return True if a node's files are gone. A wipe does not count, because it keeps the logs."""
    try:
        return not any(path.iterdir())
    except FileNotFoundError:  # A dangling symlink may lead to a disk that is not mounted.
        return not any(lexists(link) and not link.exists() for link in (path, path.parent))
    except OSError:
        return False  # The node reports this when it fails to start.


def warn_of_recovery(state: LockedState, since_ms: int) -> None:
    """Warn of corrupt SSTables, new entries in `lost+found`, and losses not yet dismissed."""
    advice = f"run `kvctl -c {state.config.name} doctor` for details"
    reasons: dict[str, list[str]] = {}
    try:
        entries = LostFound(state.directory.path).entries()
    except OSError as error:
        state.caller.warn(f"{translate_os_error(error, state.directory.path).message}; {advice}")
        entries = []
    for _, note in entries:
        if note.may_be_last_copy or note.at_ms >= since_ms:
            effect = "may have lost data" if note.is_loss else "made an entry in lost+found"
            reasons.setdefault(f"{effect}: {note.reason}", []).append(note.node or "a node")
    for name, snapshot in state.snapshots.items():
        if snapshot.storage.corrupt_sstables:
            reasons.setdefault("found a corrupt SSTable", []).append(name)
    for reason, names in reasons.items():
        state.caller.warn(f"{summarize_list(sorted(set(names)))} {reason}; {advice}")


def has_last_copies(state: LockedState, names: Collection[str], ring: PartitionMap | None) -> bool:
    """Return True if some range on these nodes may have no other replica with all of its data.

    A replica that does not respond counts if it has a database and has not failed to start. If W
    nodes are erased, they alone may have some writes, so the others count only if they are in sync
    and the erased ones report no hints. If the ring is unknown, any N nodes may form a replica set.
    """
    snapshots = state.query_running()

    def has_data(name: str) -> bool:
        if name in snapshots:
            return snapshots[name].storage.keys_estimate > 0
        path = state.directory.node(name)
        return lexists(path / DATABASE_FILE) or lexists(path / TABLES_DIRECTORY)

    def is_intact(name: str) -> bool:
        if snapshot := snapshots.get(name):
            return not (snapshot.rebuilding or snapshot.storage.corrupt_sstables)
        path = state.directory.node(name)
        return lexists(path / DATABASE_FILE) and read_exit_record(path) is None

    erased = set(filter(has_data, names))
    others = {name for name in state.config.names if name not in names and is_intact(name)}
    if len(erased) >= state.config.quorum.w:
        has_no_hints = all(name in snapshots and not snapshots[name].hints for name in erased)
        others = _in_sync(state, others & snapshots.keys(), erased) if has_no_hints else set()
    if ring is None:
        return bool(erased) and len(state.config.names) - len(others) >= state.config.quorum.n
    return any(erased & {*owners} and others.isdisjoint(owners) for owners in ring.owners)


def _in_sync(state: LockedState, others: set[str], erased: set[str]) -> set[str]:
    """Return the nodes in `others` whose Merkle roots match those of every erased node."""
    with AdminClient(state.directory, state.config) as nodes:
        requests = dict.fromkeys(others | erased, NoArguments())
        responses = nodes.query(requests, MERKLE_ROOTS, may_refuse=True)

    def matches(node: str, peer: str) -> bool:
        if node not in responses or peer not in responses:
            return False
        root = responses[node].roots.get(peer)
        return root is not None and root == responses[peer].roots.get(node)

    return {other for other in others if all(matches(name, other) for name in erased)}
