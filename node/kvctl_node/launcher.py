"""A short-lived process that starts several nodes of one cluster by forking (Linux only).

    python -m kvctl_node.launcher CLUSTER_DIR PADDING < requests

Importing the modules and computing the initial ring take at least half of the CPU time that a
cluster needs to start. The launcher does both once, forks a child for each node, and exits.

Standard input is a JSON list with a `[name, stderr path, command line]` for each node. Each child
reports `NAME PID` on standard output, which reaches end of file when all children are nodes.

Every release finds nodes by their command line. Before it reports its PID, a child therefore
overwrites the launcher's command line with that of an ordinary node, as PostgreSQL's backends do.
PADDING reserves the space. If the system does not allow this, the child executes the command.
"""

import argparse
import gc
import json
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

_NODE_MODULE = "kvctl_node"


def main() -> int:
    """Fork the requested nodes. Return 0 in the launcher, and the exit code in each node."""
    gc.disable()  # See `kvctl_node.__main__`.
    from kvctl_node import server
    from kvctl_node.config.loader import load_config
    from kvctl_node.errors import StoreError
    from kvctl_node.topology.initial import initial_topology

    requests = json.load(sys.stdin)  # Unlike msgspec, `json` preserves paths that are not UTF-8.
    with suppress(StoreError):  # Each node reports a bad configuration itself.
        initial_topology(load_config(Path(sys.argv[1], "cluster.json")))  # The result is cached.
    argparse.ArgumentParser()  # The first parser imports several more modules.
    gc.freeze()
    gc.enable()
    # The children wait for the end of this pipe. Running nodes would slow down the remaining forks,
    # and then report the late nodes as down.
    gate, gate_writer = os.pipe()
    for name, stderr_path, command in requests:
        if os.fork() == 0:
            os.close(gate_writer)
            _become_node(name, command, stderr_path)
            os.read(gate, 1)
            os.close(gate)
            return server.main(command[command.index(_NODE_MODULE) + 1 :])
    return 0


def _become_node(name: str, command: list[str], stderr_path: str) -> None:
    """Detach this child from the launcher, give it the node's command line, and report its PID."""
    os.setsid()
    with os.fdopen(os.dup(1), "wb", buffering=0) as report:  # `execv` closes the duplicate too.
        _redirect(0, os.devnull, "rb")
        _redirect(1, os.devnull, "wb")
        _redirect(2, stderr_path, "wb")
        is_renamed = _set_command_line(command)
        # If kvctl is gone, this raises an error and the node does not start.
        report.write(f"{name} {os.getpid()}\n".encode())
        if not is_renamed:
            os.execv(command[0], command)


def _redirect(descriptor: int, path: str, mode: str) -> None:
    with Path(path).open(mode) as file:
        os.dup2(file.fileno(), descriptor)


def _set_command_line(command: Sequence[str]) -> bool:
    """Change the command line that other processes see. Return False if that is impossible."""
    wanted = b"".join(os.fsencode(word) + b"\0" for word in command)
    visible = Path("/proc/self/cmdline")
    try:
        # Fields 48 and 49 are the addresses of the arguments. Field 3 follows the command name.
        fields = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()
        start, end = map(int, fields[48 - 3 : 50 - 3])
        if not len(wanted) <= end - start == len(visible.read_bytes()):
            return False
        with Path("/proc/self/mem").open("r+b", buffering=0) as memory:
            os.pwrite(memory.fileno(), wanted.ljust(end - start, b"\0"), start)
        return visible.read_bytes().startswith(wanted)
    except OSError, ValueError:
        return False


if __name__ == "__main__":
    sys.exit(main())
