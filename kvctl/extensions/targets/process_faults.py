"""Fault injection for external servers that run on this host as the current user.

A server's process is found by its listening address. A killed server is restarted with its original
command line, working directory and environment, unless something else has already restarted it.
"""

import subprocess
from abc import abstractmethod
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import psutil

from kvctl.errors import NodeStartError, WaitTimeoutError
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl.extensions.targets.target import FaultLifecycle, Target
from kvctl.paths.process_info import process_arguments, process_environment
from kvctl.processes.discovery import (
    ProcessIdentity,
    kill_processes,
    start_time_s,
    terminate_processes,
)
from kvctl.processes.polling import poll
from kvctl.processes.ports import process_listening_at
from kvctl.text.store_url import split_server
from kvctl_node.errors import InvalidRequestError, StoreError

STOP_TIMEOUT_S = 10.0
"""The time that a server gets to shut down before it is killed."""
START_TIMEOUT_S = 120.0
"""The time that a restarted server gets to start listening."""
POLL_INTERVAL_S = 0.05
CONVERGENCE_POLL_INTERVAL_S = 0.1


class ExternalTarget(Target):
    """The base class for targets that test an external store.

    These stores do not keep siblings. Each entry in `nodes` is a HOST:PORT address.
    """

    keeps_siblings = False
    fault_kinds = frozenset({FaultKind.KILL, FaultKind.PAUSE, FaultKind.RESTART})

    @abstractmethod
    def convergence_blocker(self) -> str:
        """Return a clause that explains why the servers have not converged, or "" if they have.

        Raise `StoreError` if a server does not respond. The run restarts every server that it
        kills, so such a failure has an outside cause.
        """

    def start_directory(self, node: str, process: psutil.Process) -> Path:
        """Return a working directory in which the server's command line starts it again.

        Raise `StoreError` if there is none.
        """
        return Path(process.cwd())

    def wait_for_convergence(self, timeout_s: float) -> None:
        failure: StoreError | None = None
        for _ in poll(timeout_s, every_s=CONVERGENCE_POLL_INTERVAL_S):
            try:
                blocker = self.convergence_blocker()
            except StoreError as error:
                failure = error
                continue
            if not blocker:
                return
            failure = WaitTimeoutError(f"timed out after {timeout_s:g} s: {blocker}")
        if failure is not None:
            raise failure

    def fault_lifecycle(self, fault: PlannedFault) -> FaultLifecycle:
        """Kill, pause or stop servers, then restore them.

        Raise `InvalidRequestError` if a server's process cannot be found.
        """
        servers = {node: _require_process(node) for node in fault.nodes}
        if fault.kind is FaultKind.PAUSE:
            for process in servers.values():
                process.suspend()
            yield 0
            for process in servers.values():
                with suppress(psutil.NoSuchProcess):  # An overlapping fault has killed it.
                    process.resume()
            yield len(servers)
            return
        restarters = {
            node: self._make_restarter(node, process) for node, process in servers.items()
        }
        identities = [
            ProcessIdentity(process.pid, start_time_s(process.pid), process_arguments(process)[0])
            for process in servers.values()
        ]
        if fault.kind is FaultKind.KILL:
            kill_processes(identities)
        else:
            terminate_processes(identities, grace_s=STOP_TIMEOUT_S)
        yield 0
        for node, start in restarters.items():
            if _find_process(node) is None:
                start()
        for node in restarters:
            _wait_listening(node)
        yield len(restarters)

    def _make_restarter(self, node: str, process: psutil.Process) -> Callable[[], object]:
        """Return a function that restarts `process`.

        Raise `StoreError` if its command line, environment or directory cannot be recovered.
        """
        argv = process_arguments(process)
        first, others = argv[0] if argv else "", argv[1:]
        if not argv or (" " in first and not any(others) and not Path(first).exists()):
            raise InvalidRequestError(
                f"cannot read the original command line of {first.strip() or process.name()}, so "
                "kvctl could not restart it after a fault",
                hint="start Redis with `set-proc-title no`, or use --faults none",
            )
        environment = process_environment(process)
        if environment is None:
            raise InvalidRequestError(
                f"cannot read the environment of {first}, so kvctl could not restart it after a "
                "fault",
                hint="try again, or use --faults none",
            )
        return partial(
            subprocess.Popen,
            argv,
            executable=process.exe(),  # Programs may behave differently depending on argv[0].
            cwd=self.start_directory(node, process),
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )


def _find_process(node: str) -> psutil.Process | None:
    return process_listening_at(*split_server(node))


def _require_process(node: str) -> psutil.Process:
    process = _find_process(node)
    if process is None:
        raise InvalidRequestError(
            f"no local process owned by you is listening on {node}",
            hint="use --faults none to run without fault injection",
        )
    return process


def _wait_listening(node: str) -> None:
    for _ in poll(START_TIMEOUT_S, every_s=POLL_INTERVAL_S):
        if _find_process(node) is not None:
            return
    raise NodeStartError(
        f"{node} was restarted but is not accepting connections",
        hint="start the server manually to see its error message",
    )
