"""The built-in engine's processes in other PID namespaces. See `kvctl.processes.presence`."""

from collections.abc import Container
from contextlib import suppress
from pathlib import Path

from kvctl.errors import HomeError
from kvctl.gateway.gateway_types import GATEWAYS
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import background_arguments, find_nodes
from kvctl.processes.presence import (
    REJECT_AFTER_S,
    REPORT_AFTER_S,
    find_hidden,
    has_open,
    is_open_in,
    reject_hidden,
)
from kvctl_node.config.node_layout import NODES_FOLDER
from kvctl_node.config.permissions import hint_if_denied
from kvctl_node.storage.disk.directory_lock import LOCK_FILE

_SIDECARS = (*(kind.sidecar for kind in GATEWAYS), "autoscale")


def nodes_elsewhere(
    directory: ClusterDirectory, visible: Container[str], after_s: float = REPORT_AFTER_S
) -> list[str]:
    """Return the nodes that run in another namespace. Those in `visible` need no check."""
    paths = sorted(directory.path.glob(f"{NODES_FOLDER}/*/{LOCK_FILE}"))
    locks = {path.parent.name: path for path in paths if path.parent.name not in visible}
    return find_hidden(locks, _has_visible_holder, after_s)


def is_elsewhere(directory: ClusterDirectory, node: str) -> bool:
    """Return True if one node runs in another namespace."""
    lock = directory.node(node) / LOCK_FILE
    return bool(find_hidden({node: lock}, _has_visible_holder, REPORT_AFTER_S))


def _has_visible_holder(lock: Path) -> bool:
    """Return True if a process that this one can see has a node's lock file open.

    The file contains its holder's pid. A node in a child namespace is visible under a different
    pid, so the visible nodes with the same name are checked too.
    """
    with suppress(OSError, ValueError):  # The holder has not written its pid yet.
        if has_open(int(lock.read_bytes()), lock):
            return True
    namesakes = (node for node in find_nodes() if node.name == lock.parent.name)
    return any(has_open(node.identity.pid, lock) for node in namesakes)


def sidecars_elsewhere(directory: ClusterDirectory, after_s: float = REPORT_AFTER_S) -> list[str]:
    """Return the sidecars that run in another namespace."""
    logs = {name: directory.background_log_path(name) for name in _SIDECARS}
    return find_hidden(logs, _has_visible_writer, after_s)


def _has_visible_writer(log: Path) -> bool:
    """Return True if a visible sidecar, or a child such as a script worker, has a log open."""
    pids = (sidecar.pid for sidecar in background_arguments(log.parent))
    return any(has_open(pid, log, if_denied=True) for pid in pids) or is_open_in("kvctl", log)


def reject_unreadable_locks(directory: ClusterDirectory) -> None:
    """Raise `HomeError` if a node's lock is unreadable, because the node may still be running."""
    try:
        with suppress(FileNotFoundError, NotADirectoryError):
            for node in (directory.path / NODES_FOLDER).iterdir():
                with suppress(FileNotFoundError, NotADirectoryError, IsADirectoryError):
                    (node / LOCK_FILE).open("rb").close()
    except OSError as error:
        raise HomeError(
            f"cannot check that the nodes have stopped: {error.filename}: {error.strerror}",
            hint_if_denied(error, Path(error.filename)),
        ) from error


def reject_elsewhere(directory: ClusterDirectory, visible: Container[str] = ()) -> None:
    """Raise `RunningElsewhereError` if a node or a sidecar runs in another namespace."""
    reject_hidden(directory.name, nodes_elsewhere(directory, visible, REJECT_AFTER_S))
    reject_hidden(directory.name, sidecars_elsewhere(directory, REJECT_AFTER_S))
