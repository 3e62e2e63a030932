"""What lies in a node's directory, and how a node says why it ended: the node and kvctl share this.

    CLUSTER_DIR/nodes/n1/
        data.sqlite     commit log, manifest, hints, metadata (`kvctl_node.storage`)
        sstables/       immutable tables
        disk.mark       the last turn committed: a copy of the directory is known by it
        lock            held while a process uses the directory
        node.log        for people; rotated, so `node.log.1` may lie beside it
        events.jsonl    for programs; rotated, too
        traces.jsonl    spans of some requests, if they are wanted; rotated, too
        faults.json     injected faults in force, written by the node and by kvctl
        stderr.log      standard error of the process, opened by whoever starts it
        exit.json       the exit record of a node that ended because of an error
        exit.room       room for the next exit record, since a full disk has no other

The names are fixed: a node finds the directory that another version left.
"""

from __future__ import annotations

from pathlib import Path

import msgspec

from kvctl_node.config.parsing import UNREADABLE

NODES_FOLDER = "nodes"
"""In a cluster's directory; holds one directory per node."""
DATABASE_FILE = "data.sqlite"
"""Its presence in a node's directory means that there is data."""
LOG_FILE = "node.log"
EVENT_FILE = "events.jsonl"
TRACE_FILE = "traces.jsonl"
FAULTS_FILE = "faults.json"
STDERR_FILE = "stderr.log"
EXIT_FILE = "exit.json"
EXIT_ROOM_FILE = "exit.room"
KEPT_BY_WIPE = (LOG_FILE, EVENT_FILE, TRACE_FILE, STDERR_FILE, FAULTS_FILE)
"""Prefixes of files that record the past of the node or the network, and hold no data."""

# Exit codes of a node's process. All but the first are those of sysexits.h.
EXIT_CONFIG = 2
EXIT_BUG = 70
EXIT_OPEN_FILES = 71
"""The system allows too few open files."""
EXIT_DATA_DIRECTORY = 73
EXIT_STORAGE = 74
EXIT_PORT_TAKEN = 75


class ExitRecord(msgspec.Struct, frozen=True, kw_only=True):
    """Why a node ended, as kept in `exit.json`."""

    code: int
    """The exit code of the process."""
    kind: str = ""
    """The kind of the error (`kvctl_node.errors`)."""
    message: str = ""
    hint: str = ""
    at_ms: int = 0
    """Wall-clock time."""
    nonce: str = ""
    """Names the process. A second one, started on a directory in use, leaves a record, too."""


def node_home(cluster_directory: Path, name: str) -> Path:
    """The directory of one node."""
    return cluster_directory / NODES_FOLDER / name


def read_exit_record(home: Path, nonce: str = "") -> ExitRecord | None:
    """The exit record of a node; None if there is none, or it is damaged.

    With a `nonce`, only the record of that process counts.
    """
    try:
        record = msgspec.json.decode((home / EXIT_FILE).read_bytes(), type=ExitRecord)
    except (OSError, *UNREADABLE):
        return None
    return None if nonce and record.nonce != nonce else record
