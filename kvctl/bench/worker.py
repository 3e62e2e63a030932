"""A benchmark client in its own process: `python -m kvctl.bench.worker`.

A Python process uses one core, so each client needs a process. The parent sends a `WorkerConfig` as
one line of JSON. The worker preloads its keys and replies `ready`. When all workers are ready, the
parent sends `go`, and each worker replies with its measurement as one line of JSON. A thread keeps
reading the worker's input, and exits the process at end-of-file. A worker therefore ends with its
parent, even if the parent is killed.
"""

from __future__ import annotations

import os
import select
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress

import msgspec

from kvctl.bench.workload import Measurement, WorkloadClient, WorkloadOptions
from kvctl.client.client import DEFAULT_TIMEOUT_S, Client, connect
from kvctl.errors import KvctlError
from kvctl.stores.client_adapter import StoreClient
from kvctl.stores.registry import open_url
from kvctl.stores.target import RequestOptions
from kvctl.text.store_url import StoreUrl, parse_url
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import StoreError

READY = "ready"
GO = "go"


class WorkerConfig(msgspec.Struct, frozen=True):
    """The workload and connection settings of one worker."""

    options: WorkloadOptions
    cluster: str = ""
    target: str = ""
    """The URL of an external store to use instead of a cluster (see `kvctl.stores.registry`)."""
    timeout_s: float = DEFAULT_TIMEOUT_S
    dc: str | None = None
    """The client's data center."""
    level: str | None = None
    r: Quorum | None = None
    w: Quorum | None = None
    """The write quorum. R and W apply only to external stores; a cluster uses its own settings."""
    number: int = 1
    """The client's number, which is unique within a run."""
    url: StoreUrl | None = None
    """The address and login of `cluster`, if its engine runs an external store."""

    def connect(self) -> Client | StoreClient:
        """Connect to the external store or the cluster. Connection errors propagate."""
        url = parse_url(self.target) if self.target else self.url
        if url is not None:
            options = RequestOptions(self.r, self.w, self.level, self.dc, self.timeout_s)
            client = StoreClient(open_url(url, options))
            with ExitStack() as on_error:
                on_error.push(client)
                client.target.create_schema()
                on_error.pop_all()
            return client
        return connect(self.cluster, timeout_s=self.timeout_s, dc=self.dc, level=self.level)


def run_workers(configs: Sequence[WorkerConfig]) -> list[Measurement]:
    """Run one worker process per config concurrently, and return their measurements.

    Ctrl-C ends the measurement early. Raise `KvctlError` if a worker fails.
    """
    with ExitStack() as stack:
        workers = [stack.enter_context(_spawn_worker(config)) for config in configs]
        for worker in workers:
            _read_line(worker)  # Wait for `ready`.
        for worker in workers:
            _send_line(worker, GO)
        output = workers[-1].stdout
        assert output is not None
        try:
            # Wait without reading, because an interrupted read would lose data.
            select.select([output], [], [])
        except KeyboardInterrupt:
            for worker in workers:
                worker.send_signal(signal.SIGINT)
        return [msgspec.json.decode(_read_line(worker), type=Measurement) for worker in workers]


@contextmanager
def _spawn_worker(config: WorkerConfig) -> Iterator[subprocess.Popen[str]]:
    """Start a worker, send it `config`, and kill it when the block exits."""
    process = subprocess.Popen(
        [sys.executable, "-P", "-m", "kvctl.bench.worker"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,  # Only the parent receives Ctrl-C, and it forwards the signal.
    )
    try:
        _send_line(process, msgspec.json.encode(config).decode())
        yield process
    finally:
        process.kill()
        process.communicate()


def _send_line(process: subprocess.Popen[str], line: str) -> None:
    assert process.stdin is not None
    with suppress(BrokenPipeError):  # The worker exited; `_read_line` reports why.
        process.stdin.write(line + "\n")
        process.stdin.flush()


def _read_line(process: subprocess.Popen[str]) -> str:
    """Return the worker's next line of output. Raise `KvctlError` if the worker has exited."""
    assert process.stdout is not None
    assert process.stderr is not None
    line = process.stdout.readline().strip()
    if not line:
        error_lines = process.stderr.read().strip().splitlines()
        reason = error_lines[-1] if error_lines else f"exit code {process.wait()}"
        raise KvctlError(f"a benchmark client failed: {reason}")
    return line


def run_worker(config: WorkerConfig) -> None:
    """Preload the keys, wait for `go`, run the workload and print the measurement."""
    may_start = threading.Event()
    threading.Thread(target=_follow_parent, args=(may_start,), daemon=True).start()
    with config.connect() as client:
        workload = WorkloadClient(client, config.options, config.number)
        workload.preload()
        _print_line(READY)
        may_start.wait()
        _print_line(msgspec.json.encode(workload.run()).decode())


def _follow_parent(may_start: threading.Event) -> None:
    """Set the event when the parent sends `go`, and exit the process when the parent is gone."""
    # Python cannot shut down while a thread holds the lock of the buffered `sys.stdin`.
    while os.read(sys.stdin.fileno(), len(GO) + 1):
        may_start.set()
    os._exit(1)


def main() -> int:
    """Read a config from stdin, and write the measurement to stdout or an error to stderr."""
    try:
        run_worker(msgspec.json.decode(sys.stdin.readline(), type=WorkerConfig))
    except StoreError as error:
        sys.stderr.write(f"{error.message}\n")
        return 1
    return 0


def _print_line(line: str) -> None:
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
