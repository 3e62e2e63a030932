"""The checks and warnings that keep a starting node from losing data unnoticed."""

from collections.abc import Sequence
from os import geteuid
from os.path import exists, lexists
from pathlib import Path

from kvctl.cluster.state.locked_state import LockedState
from kvctl.errors import HomeError, NodeStartError
from kvctl.text.node_names import sort_names, summarize_list
from kvctl_node.config.permissions import is_missing
from kvctl_node.errors import DataDirectoryError
from kvctl_node.storage.disk.access import check_access, translate_os_error
from kvctl_node.storage.lost_found import SPLIT_REASON, LostFound


def check_permissions(state: LockedState, names: Sequence[str]) -> None:
    """Raise `NodeStartError` if this user cannot open the files of these nodes."""
    for name in names:
        try:
            check_access(state.directory.node(name))
        except DataDirectoryError as error:
            raise NodeStartError(f"cannot start {name}: {error.message}", error.advice) from error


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
                raise NodeStartError(failure.message, failure.advice) from error


def _is_missing_or_empty(path: Path) -> bool:
    """Return True if a node's files are gone. A wipe does not count, because it keeps the logs."""
    try:
        return not any(path.iterdir())
    except FileNotFoundError:
        return not is_unmounted(path)
    except OSError:
        return False  # The node reports this when it fails to start.


def is_unmounted(path: Path) -> bool:
    """Return True if a node's directory is behind a dangling symlink, so its files may exist."""
    return any(lexists(link) and not exists(link) for link in (path, path.parent))  # noqa: PTH110 - `Path.exists` can raise


def save_losing_disk(state: LockedState, name: str) -> None:
    """Move a stopped node's directory to `lost+found`, where `kvctl recover` reads it."""
    state.keep_events(name)
    path = state.directory.node(name)
    try:
        if is_missing(path):
            return
        LostFound(state.directory.path).move([path], name, SPLIT_REASON, may_be_last_copy=True)
    except OSError as error:
        raise HomeError(f"cannot move {path} to lost+found: {error.strerror}") from error
    state.caller.warn(
        f"{name} may hold writes from the other side of a split; run "
        f"`kvctl -c {state.config.name} recover` to restore them from lost+found"
    )


def warn_of_recovery(state: LockedState, since_ms: int) -> None:
    """Warn of corrupt SSTables, new entries in `lost+found`, and losses not yet dismissed."""
    advice = f"run `kvctl -c {state.config.name} doctor` for details"
    incidents: dict[tuple[str, str], set[str]] = {}
    try:
        entries = LostFound(state.directory.path).entries()
    except OSError as error:
        state.caller.warn(f"{translate_os_error(error, state.directory.path).message}; {advice}")
        entries = []
    for _, note in entries:
        if note.is_loss or note.awaits_rebuild or note.at_ms >= since_ms:
            incidents.setdefault((note.summary, note.reason), set()).add(note.node or "a node")
    for (summary, reason), names in incidents.items():
        state.caller.warn(f"{summary} ({summarize_list(sort_names(names))}: {reason}); {advice}")
    corrupt = [name for name, node in state.snapshots.items() if node.storage.corrupt_sstables]
    if corrupt:
        state.caller.warn(
            f"{summarize_list(sort_names(corrupt))} found a corrupt SSTable; {advice}"
        )
