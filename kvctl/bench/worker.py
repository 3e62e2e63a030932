"""A benchmark client in its own process: `python -m kvctl.bench.worker`.

A Python process uses one core, so each client needs a process. The parent sends a `WorkerConfig` as
one line of JSON. The worker preloads its keys and replies that it is ready. When all workers are
ready, the parent sends `go`, and each worker replies with its measurement. Meanwhile, the parent
can observe and stop the worker through `control`. A thread keeps reading the worker's input, and
exits the process at end-of-file. A worker therefore ends with its parent, even if that is killed.
"""

import os
import selectors
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress
from typing import TYPE_CHECKING

import msgspec

from kvctl.bench.control import BenchControl, serving_parent
from kvctl.bench.meter import Measurement
from kvctl.bench.progress import RunningBench, Snapshot, merge_snapshots
from kvctl.bench.read_back import INTERRUPTED
from kvctl.bench.workload import WorkloadClient, WorkloadOptions
from kvctl.client.client import DEFAULT_TIMEOUT_S, Client, connect
from kvctl.errors import ClusterUnreachableError, ExitCode, KvctlError, exit_code_of
from kvctl.text.command_hints import NO_RESPONSE_HINT
from kvctl.text.store_url import StoreUrl, parse_url
from kvctl_node.advice import Referral
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError, UnavailableError

if TYPE_CHECKING:
    from kvctl.extensions.targets.client_adapter import StoreClient

GO = "go"
_ERROR_TYPES: dict[int, type[StoreError]] = {
    ExitCode.USAGE: InvalidRequestError,
    ExitCode.UNAVAILABLE: UnavailableError,
    ExitCode.INDETERMINATE: IndeterminateError,
    ExitCode.UNREACHABLE: ClusterUnreachableError,
}

Observer = Callable[[RunningBench], AbstractContextManager[object]]
"""A context manager that is active from before the preload until the clients have finished."""


class WorkerConfig(msgspec.Struct, frozen=True):
    """The workload and connection settings of one worker."""

    options: WorkloadOptions
    cluster: str = ""
    target: str = ""
    """The URL of an external store to use instead of a cluster; see `kvctl.extensions.targets`."""
    timeout_s: float = DEFAULT_TIMEOUT_S
    dc: str | None = None
    """The client's data center."""
    level: str | None = None
    r: Quorum | None = None
    w: Quorum | None = None
    """The write quorum. R and W configure an external store's client; see also `options`."""
    number: int = 1
    """The client's number, which is unique within a run."""
    url: StoreUrl | None = None
    """The address and login of `cluster`, if its engine runs an external store."""

    def connect(self) -> Client | StoreClient:
        """Connect to the external store or the cluster. Connection errors propagate."""
        url = parse_url(self.target) if self.target else self.url
        if url is not None:
            return self._connect_external(url)
        return connect(self.cluster, timeout_s=self.timeout_s, dc=self.dc, level=self.level)

    def _connect_external(self, url: StoreUrl) -> StoreClient:
        from kvctl.extensions.targets import client_adapter, registry, target  # noqa: PLC0415 - an extension

        options = target.RequestOptions(self.r, self.w, self.level, self.dc, self.timeout_s)
        client = client_adapter.StoreClient(registry.open_url(url, options))
        with ExitStack() as on_error:
            on_error.push(client)
            client.target.create_schema()
            on_error.pop_all()
        return client


class _Reply(msgspec.Struct):
    """A worker's measurement so far, or the error that ended the worker."""

    measurement: Measurement | None = None
    exit_code: int = ExitCode.DONE
    message: str = ""
    hint: str | None = ""
    """None stands for a `Referral`."""


class _WorkerGroup:
    """All workers as one `RunningBench`."""

    def __init__(self, controls: Sequence[BenchControl]) -> None:
        self._controls = controls

    def snapshot(self) -> Snapshot:
        return merge_snapshots([control.snapshot() for control in self._controls])

    def stop(self, *, verify: bool = True) -> bool:
        were_measuring = [control.stop(verify=verify) for control in self._controls]
        return all(were_measuring)


def run_workers(
    configs: Sequence[WorkerConfig], observe: Observer = nullcontext
) -> list[Measurement]:
    """Run one worker process per config concurrently, and return their measurements.

    Ctrl-C ends the measurement early. If a worker fails, raise an error with the same exit code.
    """
    with ExitStack() as stack:
        controls = [stack.enter_context(BenchControl()) for _ in configs]
        workers = [stack.enter_context(_spawn_worker(control)) for control in controls]
        stack.enter_context(observe(_WorkerGroup(controls)))
        for worker, config in zip(workers, configs, strict=True):
            _send_line(worker, msgspec.json.encode(config).decode())
        try:
            for worker in workers:
                _read_measurement(worker)  # The first reply means that the worker is ready.
        except KeyboardInterrupt:
            return [_interrupted_preload(config.options) for config in configs]
        for worker in workers:
            _send_line(worker, GO)
        try:
            for worker in workers:
                _wait_for_output(worker)
        except KeyboardInterrupt:
            for worker in workers:
                worker.send_signal(signal.SIGINT)
        return [_read_measurement(worker) for worker in workers]


def _interrupted_preload(options: WorkloadOptions) -> Measurement:
    """Return the measurement of a worker that was stopped before it began to measure."""
    if options.verify:
        return Measurement(interrupted=True, unchecked=options.keys, unchecked_reason=INTERRUPTED)
    return Measurement(interrupted=True)


@contextmanager
def _spawn_worker(control: BenchControl) -> Iterator[subprocess.Popen[str]]:
    """Start a worker, and kill it when the block exits."""
    process = subprocess.Popen(
        [sys.executable, "-P", "-m", "kvctl.bench.worker"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=os.environ | control.environment,
        pass_fds=control.pass_fds,
        start_new_session=True,  # Only the parent receives Ctrl-C, and it forwards the signal.
    )
    try:
        yield process
    finally:
        process.kill()
        process.communicate()


def _send_line(process: subprocess.Popen[str], line: str) -> None:
    assert process.stdin is not None
    with suppress(BrokenPipeError):  # The worker exited; `_read_measurement` reports why.
        process.stdin.write(line + "\n")
        process.stdin.flush()


def _wait_for_output(process: subprocess.Popen[str]) -> None:
    """Wait without reading, because an interrupted read would lose data."""
    assert process.stdout is not None
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdout, selectors.EVENT_READ)
        selector.select()


def _read_measurement(process: subprocess.Popen[str]) -> Measurement:
    """Return the measurement in the worker's next reply, or raise the error that ended it."""
    assert process.stdout is not None
    assert process.stderr is not None
    line = process.stdout.readline().strip()
    if not line:
        error_lines = process.stderr.read().strip().splitlines()
        reason = error_lines[-1] if error_lines else f"exit code {process.wait()}"
        raise KvctlError(f"a benchmark client failed: {reason}")
    reply = msgspec.json.decode(line, type=_Reply)
    if reply.measurement is None:
        error_type = _ERROR_TYPES.get(reply.exit_code, KvctlError)
        hint = NO_RESPONSE_HINT if reply.hint is None else reply.hint
        raise error_type(f"a benchmark client failed: {reply.message}", hint=hint)
    return reply.measurement


def run_worker(config: WorkerConfig) -> None:
    """Preload the keys, wait for `go`, run the workload and print the measurement."""
    may_start = threading.Event()
    follower = threading.Thread(target=_follow_parent, args=(may_start,), daemon=True)
    follower.start()
    with config.connect() as client:
        workload = WorkloadClient(client, config.options, config.number)
        with serving_parent(workload.meter, config.options.run):
            workload.preload()
            _print_reply(_Reply(workload.meter.measured))
            may_start.wait()
            measurement = workload.run()
            signal.signal(signal.SIGINT, signal.SIG_IGN)  # Other workers may still be running.
            _print_reply(_Reply(measurement))
            follower.join()  # The parent may still request the last snapshot.


def _follow_parent(may_start: threading.Event) -> None:
    """Set the event when the parent sends `go`, and exit the process when the parent is gone."""
    # Python cannot shut down while a thread holds the lock of the buffered `sys.stdin`.
    while os.read(sys.stdin.fileno(), len(GO) + 1):
        may_start.set()
    os._exit(1)


def main() -> int:
    """Read a config from stdin, and write the replies to stdout."""
    # A supervisor may signal every process. The parent then stops the worker and reads its results.
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    # The parent stops the worker with SIGINT, which a background job would otherwise ignore.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        run_worker(msgspec.json.decode(sys.stdin.readline(), type=WorkerConfig))
    except StoreError as error:
        hint = None if isinstance(error.advice, Referral) else error.hint
        _print_reply(_Reply(None, exit_code_of(error), error.message, hint))
        return 1
    return 0


def _print_reply(reply: _Reply) -> None:
    sys.stdout.buffer.write(msgspec.json.encode(reply) + b"\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
