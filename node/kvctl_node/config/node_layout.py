"""The layout of a node's directory and the node's exit codes, shared by the node and kvctl.

    CLUSTER_DIR/nodes/n1/
        data.sqlite     commit log, manifest, hints, metadata (`kvctl_node.storage`)
        sstables/       immutable SSTables
        disk.mark       the last committed turn; detects a copied or restored directory
        disk.seal       touched at a clean stop; tells a restore from a power failure
        lock            held while a process uses the directory
        node.log        human-readable log; rotated to `node.log.1` and so on
        events.jsonl    structured events; rotated
        traces.jsonl    spans of sampled requests, if tracing is enabled; rotated
        faults.json     active injected faults, written by the node and by kvctl
        stderr.log      the process's standard error, opened by the process that starts it
        exit.json       why the node exited, if it failed
        exit.room       space reserved for `exit.json`, in case the disk is full

These names must not change, because a node has to open directories written by other releases.
"""

from pathlib import Path

import msgspec

from kvctl_node.config.parsing import DECODE_ERRORS

NODES_FOLDER = "nodes"
"""Subdirectory of the cluster directory that holds one directory per node."""
LOST_FOUND_FOLDER = "lost+found"
"""Subdirectory of the cluster directory that holds what recovery has set aside."""
LOST_FOUND_RECORDS = "records.jsonl"
"""The file in an entry of `lost+found` that `kvctl load` can read."""
SLOW_MOTION_FILE = "slow-motion"
"""The file in the cluster directory that holds the lease on slow motion."""
WATCHES_FOLDER = "watches"
"""Subdirectory of the cluster directory that holds one locked file per running `kvctl watch`."""
DATABASE_FILE = "data.sqlite"
"""The node's database, which exists once the node has started."""
TABLES_DIRECTORY = "sstables"
LOG_FILE = "node.log"
RATE_LIMIT_NOTE = " (similar messages are temporarily suppressed)"
"""The end of the last line in `LOG_FILE` before the rate limit drops its repeats."""
EVENT_FILE = "events.jsonl"
TRACE_FILE = "traces.jsonl"
FAULTS_FILE = "faults.json"
STDERR_FILE = "stderr.log"
EXIT_FILE = "exit.json"
EXIT_RESERVE_FILE = "exit.room"
KEPT_BY_WIPE = (LOG_FILE, EVENT_FILE, TRACE_FILE, STDERR_FILE, FAULTS_FILE)
"""Name prefixes of the log and fault files, which hold no data and survive a wipe."""

# Exit codes of the node process. All except the first come from sysexits.h.
EXIT_CONFIG = 2
EXIT_BUG = 70
EXIT_OPEN_FILES = 71
"""The limit on open files is too low."""
EXIT_DATA_DIRECTORY = 73
EXIT_STORAGE = 74
EXIT_PORT_TAKEN = 75


class ExitRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The reason why a node exited, as stored in `exit.json`."""

    code: int
    """The exit code of the process."""
    kind: str = ""
    """The kind of the error (`kvctl_node.errors`)."""
    message: str = ""
    hint: str = ""
    at_ms: int = 0
    """Wall-clock time of the exit."""
    nonce: str = ""
    """Identifies the process, because a second process that fails to lock the directory also writes
    an exit record.
    """


def node_home(cluster_directory: Path, name: str) -> Path:
    """Return the directory of the named node."""
    return cluster_directory / NODES_FOLDER / name


def read_exit_record(home: Path, nonce: str = "") -> ExitRecord | None:
    """Return a node's exit record, or None if it is missing or corrupt.

    If `nonce` is given, a record from any other process is ignored.
    """
    try:
        record = msgspec.json.decode((home / EXIT_FILE).read_bytes(), type=ExitRecord)
    except (OSError, *DECODE_ERRORS):
        return None
    return None if nonce and record.nonce != nonce else record
