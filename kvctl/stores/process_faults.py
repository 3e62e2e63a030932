"""Injects faults into the servers of another store, if they run on this machine as this user.

A server is found by its address. A killed server is started again with its old command line,
directory and environment, unless something else has restarted it already.
"""

from __future__ import annotations

import subprocess
from abc import abstractmethod
from collections.abc import Callable
from functools import partial
from pathlib import Path

import psutil

from kvctl.cluster.monitoring.admin_connections import looks
from kvctl.cluster.processes.discovery import (
    ProcessIdentity,
    arguments_of,
    end_processes,
    kill_processes,
    start_time_s,
)
from kvctl.cluster.processes.ports import server_at
from kvctl.errors import NodeStartError, WaitTimeoutError
from kvctl.stores.fault_schedule import FaultKind, PlannedFault
from kvctl.stores.target import Course, Target
from kvctl.stores.url import split_server
from kvctl_node.errors import InvalidRequestError, StoreError

STOP_S = 10.0
"""A server that has not stopped after this time is killed."""
START_S = 120.0
"""A restarted server that does not listen after this time has failed."""
LOOK_EVERY_S = 0.05
SETTLE_EVERY_S = 0.1


class LocalServers(Target):
    """Servers of a store without siblings; `nodes` are HOST:PORT."""

    keeps_siblings = False
    fault_kinds = frozenset({FaultKind.KILL, FaultKind.PAUSE, FaultKind.RESTART})

    @abstractmethod
    def missing(self) -> str:
        """Why the servers have not settled, as a clause; "" if they have.

        Raises `StoreError` if one does not answer. Servers that were killed here run again, so
        something else has ended it.
        """

    def settle(self, timeout_s: float) -> None:
        failure: StoreError | None = None
        for _ in looks(timeout_s, every_s=SETTLE_EVERY_S):
            try:
                missing = self.missing()
            except StoreError as error:
                failure = error
                continue
            if not missing:
                return
            failure = WaitTimeoutError(f"timed out after {timeout_s:g} s: {missing}")
        if failure is not None:
            raise failure

    def course_of(self, fault: PlannedFault) -> Course:
        """Kill, pause or stop servers. Raises `InvalidRequestError` if one is not found."""
        servers = {node: _listening(node) for node in fault.nodes}
        if fault.kind is FaultKind.PAUSE:
            for process in servers.values():
                process.suspend()
            yield 0
            for process in servers.values():
                process.resume()
            yield len(servers)
            return
        start_again = {node: _starter_of(process) for node, process in servers.items()}
        identities = [
            ProcessIdentity(process.pid, start_time_s(process.pid), arguments_of(process)[0])
            for process in servers.values()
        ]
        if fault.kind is FaultKind.KILL:
            kill_processes(identities)
        else:
            end_processes(identities, grace_s=STOP_S)
        yield 0
        for node, start in start_again.items():
            if _found(node) is None:
                start()
        for node in start_again:
            _wait_listening(node)
        yield len(start_again)


def _found(node: str) -> psutil.Process | None:
    return server_at(*split_server(node))


def _listening(node: str) -> psutil.Process:
    process = _found(node)
    if process is None:
        raise InvalidRequestError(
            f"no local process owned by you is listening on {node}",
            hint="use --faults none to run without fault injection",
        )
    return process


def _wait_listening(node: str) -> None:
    for _ in looks(START_S, every_s=LOOK_EVERY_S):
        if _found(node) is not None:
            return
    raise NodeStartError(
        f"{node} was restarted but is not accepting connections",
        hint="start the server manually to see its error message",
    )


def _starter_of(process: psutil.Process) -> Callable[[], object]:
    """Starts it again. Raises `InvalidRequestError` if it is unknown how."""
    words = arguments_of(process)
    first, others = words[0] if words else "", words[1:]
    if not words or (" " in first and not any(others) and not Path(first).exists()):
        raise InvalidRequestError(
            f"cannot read the original command line of {first.strip() or process.name()}, so "
            "kvctl could not restart it after a fault",
            hint="start Redis with `set-proc-title no`, or use --faults none",
        )
    return partial(
        subprocess.Popen,
        words,
        executable=process.exe(),  # the first word may change what the program does
        cwd=process.cwd(),
        env=process.environ(),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
