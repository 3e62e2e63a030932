"""One client of a benchmark in a process of its own: `python -m kvctl.bench.worker`.

A Python process uses one core, so several clients are several processes. The parent sends the order
as one line of JSON. The worker writes its keys and answers `ready`. The parent sends `go` to all
workers at once, and each answers with its measurement, again one line. A worker whose parent dies
reads the end of its input, and ends.
"""

from __future__ import annotations

import select
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import cast

import msgspec

from kvctl.bench.workload import Measurement, WorkloadClient, WorkloadOptions
from kvctl.client.client import DEFAULT_TIMEOUT_S, Client, connect
from kvctl.errors import KvctlError
from kvctl.stores.client_adapter import StoreClient, connect_to
from kvctl.stores.target import Asked
from kvctl_node.errors import StoreError

READY = "ready"
GO = "go"


class WorkerOrder(msgspec.Struct, frozen=True):
    """All that a worker has to know."""

    options: WorkloadOptions
    cluster: str = ""
    target: str = ""
    """The URL of another store (`kvctl.stores.registry`), instead of a cluster."""
    timeout_s: float = DEFAULT_TIMEOUT_S
    dc: str | None = None
    """The data center that the client is in."""
    level: str | None = None
    r: int | None = None
    w: int | None = None
    """R and W are for another store: a cluster has its own."""
    number: int = 1
    """Tells the clients of a run apart."""

    def connect(self) -> Client:
        """A client of the cluster, or of the store at the URL. Raises what either raises."""
        if self.target:
            client = connect_to(self.target, Asked(self.r, self.w, self.level, self.dc))
            cast(StoreClient, client).target.define()
            return client
        return connect(self.cluster, timeout_s=self.timeout_s, dc=self.dc, level=self.level)


def measure_together(orders: Sequence[WorkerOrder]) -> list[Measurement]:
    """Let a process carry out each order, all at the same time. Ctrl-C ends that early.

    Raises `KvctlError` if one fails.
    """
    with ExitStack() as stack:
        workers = [stack.enter_context(_started(order)) for order in orders]
        for worker in workers:
            _hear(worker)  # it is ready
        for worker in workers:
            _tell(worker, GO)
        answers = workers[-1].stdout
        assert answers is not None
        try:
            # Reading itself would lose what was read before an interrupt.
            select.select([answers], [], [])
        except KeyboardInterrupt:
            for worker in workers:
                worker.send_signal(signal.SIGINT)
        return [msgspec.json.decode(_hear(worker), type=Measurement) for worker in workers]


@contextmanager
def _started(order: WorkerOrder) -> Iterator[subprocess.Popen[str]]:
    """A worker that has its order; it is ended with the block."""
    process = subprocess.Popen(
        [sys.executable, "-P", "-m", "kvctl.bench.worker"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,  # Ctrl-C is for the parent, who passes it on
    )
    try:
        _tell(process, msgspec.json.encode(order).decode())
        yield process
    finally:
        process.kill()
        process.communicate()


def _tell(process: subprocess.Popen[str], line: str) -> None:
    assert process.stdin is not None
    with suppress(BrokenPipeError):  # it has ended, and `_hear` says why
        process.stdin.write(line + "\n")
        process.stdin.flush()


def _hear(process: subprocess.Popen[str]) -> str:
    """Its next line. Raises `KvctlError` if it has ended instead."""
    assert process.stdout is not None
    assert process.stderr is not None
    line = process.stdout.readline().strip()
    if not line:
        words = process.stderr.read().strip().splitlines()
        reason = words[-1] if words else f"exit code {process.wait()}"
        raise KvctlError(f"a benchmark client failed: {reason}")
    return line


def work(order: WorkerOrder) -> None:
    """Carry out an order; raises what the client raises."""
    with order.connect() as client:
        workload = WorkloadClient(client, order.options, order.number)
        workload.preload()
        _say(READY)
        if sys.stdin.readline().strip() == GO:
            _say(msgspec.json.encode(workload.run()).decode())


def main() -> int:
    """The process: its order on stdin, its measurement on stdout, a failure on stderr."""
    try:
        work(msgspec.json.decode(sys.stdin.readline(), type=WorkerOrder))
    except StoreError as error:
        sys.stderr.write(f"{error.message}\n")
        return 1
    return 0


def _say(line: str) -> None:
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
