"""Starting a node's process in the background, and reading why one ended.

A node is `python -m kvctl_node` in a session of its own, so it gets no signals from the terminal
and outlives the command that started it. `-P` keeps the working directory, which is the cluster's,
off the module path. `readiness` waits until the node serves.
"""

from __future__ import annotations

import os
import secrets
import subprocess
import sys
from pathlib import Path

import msgspec

from kvctl.cluster.processes.discovery import (
    DEFERRED_MODULE,
    NODE_MODULE,
    ProcessIdentity,
    adopt,
    deferred_arguments,
    end_processes,
    start_time_s,
)
from kvctl.cluster.processes.version_skew import THIS
from kvctl.cluster.state.registry import NodeRun
from kvctl.errors import NodeStartError
from kvctl.paths import ClusterDirectory, make_private_directory
from kvctl_node.config.node_layout import EXIT_FILE, EXIT_ROOM_FILE, ExitRecord, read_exit_record

_LAST_WORDS_CHARS = 400
_HINT = "hint: "


def spawn_node(
    directory: ClusterDirectory, name: str, cluster_id: str, known: NodeRun
) -> ProcessIdentity:
    """Start the process of a node, of which this is known. Raises `NodeStartError` if the system
    cannot start it."""
    make_private_directory(directory.node(name))
    _put_note_aside(directory, name)
    nonce = secrets.token_hex(16)
    arguments = [
        *("--directory", str(directory.path)),
        *("--name", name),
        *("--nonce", nonce),
        *("--cluster-id", cluster_id),
        *THIS.arguments,
        *("--known-generation", str(known.generation)),
        *("--known-actor-epoch", str(known.actor_epoch)),
    ]
    pid = spawn_detached(
        NODE_MODULE,
        arguments,
        working_directory=directory.path,
        stderr_path=directory.stderr_path(name),
        what=name,
    )
    return ProcessIdentity(pid, start_time_s(pid), nonce)


def _put_note_aside(directory: ClusterDirectory, name: str) -> None:
    """The last note's room is kept for the next: on a full disk there may be no other."""
    note = directory.node(name) / EXIT_FILE
    try:
        note.replace(note.with_name(EXIT_ROOM_FILE))
    except FileNotFoundError:
        return
    except OSError as error:
        raise NodeStartError(
            f"{name} cannot write to its data directory {note.parent}: {error.strerror}",
            hint="make the directory writable, then start the node again; its data is intact",
        ) from error


def spawn_deferred(directory: ClusterDirectory, what: str, *options: str, due_ms: int = 0) -> str:
    """Start a process that does something to the cluster later (`kvctl.deferred`); its nonce.

    `what` names its log.
    """
    nonce = secrets.token_hex(16)
    arguments = ["--directory", str(directory.path), "--nonce", nonce, "--due-ms", str(due_ms)]
    _start_deferred(directory, what, [*arguments, *options])
    return nonce


def _start_deferred(directory: ClusterDirectory, what: str, arguments: list[str]) -> None:
    spawn_detached(
        DEFERRED_MODULE,
        arguments,
        working_directory=Path("/"),  # it must not keep a removed directory busy
        stderr_path=directory.path / f"deferred-{what}.log",
        what="a background process",
    )


def replace_deferred(directory: ClusterDirectory) -> None:
    """Start anew, with the same arguments, what an earlier version has left running beside the
    nodes: it is about to be shut out of the cluster. Raises `NodeStartError`."""
    earlier = deferred_arguments(directory.path)
    others = {one: arguments for one, arguments in earlier.items() if one.pid != os.getpid()}
    end_processes(list(others))
    for arguments in others.values():
        if "worker" not in arguments:  # of autoscaling: its watcher starts it
            _start_deferred(directory, "gateway" if "--gateway" in arguments else "anew", arguments)


def see_members_through(directory: ClusterDirectory) -> None:
    """Leave a process behind that waits for a change of members, and ends who has left."""
    spawn_deferred(directory, "members", "--see-members-through")


def start_autoscaling(directory: ClusterDirectory) -> None:
    """Start the processes of `kvctl.autoscaler`. Raises `NodeStartError`."""
    spawn_deferred(directory, "autoscale", "--autoscale", "watcher")


def spawn_detached(
    module: str, arguments: list[str], *, working_directory: Path, stderr_path: Path, what: str
) -> int:
    """Run a Python module in a session of its own; returns the pid. Raises `NodeStartError`."""
    try:
        # Truncated at every start: it holds what logging could not, and so stays small.
        with stderr_path.open("wb") as stderr:
            child = subprocess.Popen(
                [sys.executable, "-P", "-m", module, *arguments],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=stderr,
                cwd=working_directory,
                start_new_session=True,
            )
    except OSError as error:
        raise NodeStartError(f"cannot start {what}: {error.strerror}") from error
    adopt(child)
    child.returncode = 0  # `adopt` waits for it; a `Popen` warns when its process outlives it
    return child.pid


def last_words(directory: ClusterDirectory, name: str, nonce: str = "") -> ExitRecord:
    """Why a node ended, by its own account; without a message if it left none.

    `exit.json` (under this `nonce`, if one is given), else the last line that it wrote to its
    standard error, and the hint below it.
    """
    record = read_exit_record(directory.node(name), nonce)
    if record is not None and record.message:
        hint = record.hint.replace("kvctl wipe NODE", f"kvctl wipe {name}")
        return msgspec.structs.replace(record, hint=hint)
    try:
        lines = directory.stderr_path(name).read_text(errors="replace").strip().splitlines()
    except OSError:
        lines = []
    has_hint = len(lines) > 1 and lines[-1].startswith(_HINT)
    hint = lines.pop().removeprefix(_HINT) if has_hint else ""
    return ExitRecord(code=0, message="".join(lines[-1:])[:_LAST_WORDS_CHARS], hint=hint)
