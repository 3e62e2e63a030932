"""The nodes' `faults.json` files, through which kvctl reaches a node that does not respond.

These functions return hidden faults in full, so their results are not for display.
"""

import time
from collections.abc import Iterable
from pathlib import Path

from kvctl.errors import HomeError
from kvctl.paths import ClusterDirectory, make_private_directory, write_private_file
from kvctl_node.config.node_layout import FAULTS_FILE, NODES_FOLDER
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.link_fault import (
    LinkFault,
    decode_faults,
    encode_faults,
    merge_fault_reports,
)
from kvctl_node.storage.disk import durable_file


def stored_faults(directory: ClusterDirectory, names: Iterable[str]) -> tuple[LinkFault, ...]:
    """Return the active faults in the files of the named nodes. The hit counts may be stale."""
    return merge_unexpired(
        fault for name in names for fault in read_faults(directory.node(name) / FAULTS_FILE)
    )


def merge_unexpired(found: Iterable[LinkFault]) -> tuple[LinkFault, ...]:
    """Merge the faults reported by several nodes, and drop the expired ones."""
    now_ms = time.time_ns() // 1_000_000
    return merge_fault_reports(fault for fault in found if not fault.has_expired(now_ms))


def node_directories(directory: ClusterDirectory) -> list[str]:
    """Return the name of every node directory, including those of unconfigured nodes."""
    folder = directory.path / NODES_FOLDER
    try:
        return sorted(path.name for path in folder.iterdir() if path.is_dir())
    except FileNotFoundError:
        return []
    except OSError as error:
        raise HomeError(f"cannot read {folder}: {error.strerror}") from error


def read_faults(path: Path) -> tuple[LinkFault, ...]:
    """Return the faults in a file. Like the node, treat a missing or corrupt file as empty."""
    try:
        return decode_faults(path.read_bytes())
    except FileNotFoundError, InvalidRequestError:
        return ()
    except OSError as error:
        raise HomeError(f"cannot read {path}: {error.strerror}") from error


def heal_in_file(path: Path, fault_id: str) -> list[LinkFault]:
    """Remove one fault, or all faults, from a node's file, and return the removed ones."""
    stored = read_faults(path)
    healed = [fault for fault in stored if fault_id in ("", fault.id)]
    if healed:
        write_faults(path, [fault for fault in stored if fault not in healed])
    return healed


def write_faults(path: Path, faults: list[LinkFault]) -> None:
    """Replace the faults in a file, or delete it if there are none. Raises `HomeError`."""
    if faults:
        make_private_directory(path.parent)
        write_private_file(path, encode_faults(faults))
        return
    try:
        durable_file.remove_file(path)
    except OSError as error:
        raise HomeError(f"cannot remove {path}: {error.strerror}") from error
