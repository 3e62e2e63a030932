"""The disks of force-removed nodes in `removed`, which `kvctl recover` does not read.

The user has declared them lost, so they count as a problem only after the user has moved them into
`lost+found`.
"""

import os
from collections.abc import Sequence
from pathlib import Path

from kvctl.paths import REMOVED_FOLDER, ClusterDirectory
from kvctl.text.node_names import summarize_list
from kvctl_node.shell_quoting import shell_join
from kvctl_node.storage.lost_found import LostFound


def removed_disks(directory: ClusterDirectory) -> list[Path]:
    """Return the directories in `removed` that hold database files or SSTables."""
    disks = sorted(directory.path.glob(f"{REMOVED_FOLDER}/*"))
    return [disk for disk in disks if any(disk.rglob("*.sqlite*"))]


def unused_disk_path(directory: ClusterDirectory, node: str) -> Path:
    """Return a new path in `removed`, whose name is also free in `lost+found`."""
    removed, lost_found = directory.path / REMOVED_FOLDER, LostFound(directory.path).path
    number = 1
    while any(os.path.lexists(folder / f"{node}.{number}") for folder in (removed, lost_found)):
        number += 1
    return removed / f"{node}.{number}"


def describe_disks(disks: Sequence[Path]) -> str:
    """Return a clause that says where `disks` are."""
    names = summarize_list([disk.name for disk in disks])
    return f"{disks[0].parent} holds the data of force-removed nodes ({names})"


def restore_hint(directory: ClusterDirectory, disks: Sequence[Path]) -> str:
    """Return the commands that restore the records of `disks`."""
    lost_found = str(LostFound(directory.path).path)
    create = shell_join("mkdir", "-p", lost_found)
    move = shell_join("mv", *map(str, disks), lost_found)
    return f"if data is missing, run `{create} && {move} && kvctl -c {directory.name} recover`"
