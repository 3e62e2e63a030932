"""A channel through which a parent process observes and stops a benchmark in its child.

The scenario runner controls `kvctl bench` this way, and `kvctl bench` its workers. The child
inherits one end of a socket pair, whose descriptor is in an environment variable. It sends its run
ID before it writes any key, and a thread then answers each request. Every message is a line of
JSON. If the parent closes its end or dies, the child stops as with `stop(verify=False)`.
"""

import os
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Self

import msgspec

from kvctl.bench.progress import Phase, RunningBench, Snapshot
from kvctl.errors import KvctlError
from kvctl_node.errors import ConfigError

CONTROL_VARIABLE = "_KVCTL_BENCH_FD"
RESPONSE_TIMEOUT_S = 30.0


class _TakeSnapshot(msgspec.Struct, tag=True):
    """A request that is answered with a `Snapshot`."""


class _Stop(msgspec.Struct, tag=True):
    """A request that is answered with the result of `RunningBench.stop`."""

    verify: bool


class BenchControl:
    """The parent's end, which is a `RunningBench`.

    Start the child with `environment` and `pass_fds` before using anything else. The methods raise
    `KvctlError` if the child is running but does not respond.
    """

    def __init__(self) -> None:
        self._socket, self._child_socket = socket.socketpair()
        self._socket.settimeout(RESPONSE_TIMEOUT_S)
        self._lines = self._socket.makefile("rb")
        self.pass_fds = (self._child_socket.fileno(),)
        self.environment = {CONTROL_VARIABLE: str(self._child_socket.fileno())}
        self._lock = threading.RLock()
        self._run_id: int | None = None
        self._unanswered = 0
        self._latest = Snapshot()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the channel. `run_id` remains available."""
        with self._lock:
            self._poll_run_id()
            self._lines.close()
            self._socket.close()

    @property
    def run_id(self) -> int | None:
        """The ID for `cleanup.remove_keys`, or None if the child cannot have written a key yet."""
        with self._lock:
            self._poll_run_id()
            return self._run_id

    def is_measuring(self) -> bool:
        """Return whether the measurement is in progress, without waiting for the child to start."""
        return self.snapshot().phase is Phase.MEASURING

    def snapshot(self) -> Snapshot:
        """Return the child's totals, or the last known ones if it has closed its end."""
        with self._lock:
            if self.run_id is not None:
                ended = msgspec.structs.replace(self._latest, phase=Phase.ENDED)
                self._latest = self._request(_TakeSnapshot(), Snapshot) or ended
            return self._latest

    def stop(self, *, verify: bool = True) -> bool:
        """See `RunningBench.stop`. A child that is still starting skips its measurement."""
        with self._lock:
            return bool(self._request(_Stop(verify), bool))

    def _poll_run_id(self) -> None:
        """Read the run ID if it has arrived."""
        self._child_socket.close()  # This copy would hide the child's exit.
        if self._run_id is None and not self._lines.closed:
            self._socket.setblocking(False)
            with suppress(ConnectionError):
                if line := self._lines.readline():
                    self._run_id = int(line)
            self._socket.settimeout(RESPONSE_TIMEOUT_S)

    def _request[Message](
        self, request: msgspec.Struct, reply_type: type[Message]
    ) -> Message | None:
        """Send a request. Return the reply, or None if the child has not started or has ended."""
        has_started, line = self.run_id is not None, b""
        try:
            _send(self._socket, request)
            self._unanswered += 1
            while has_started and self._unanswered:  # Skip the replies that nobody waited for.
                line = self._lines.readline()
                self._unanswered -= 1
        except ConnectionError:
            return None
        except OSError as error:
            raise KvctlError(f"the benchmark does not respond: {error}") from error
        return msgspec.json.decode(line, type=reply_type) if line.endswith(b"\n") else None


@contextmanager
def serving_parent(bench: RunningBench, run_id: int) -> Iterator[None]:
    """Answer the parent's requests during the block, if it has passed a `BenchControl`."""
    descriptor = os.environ.pop(CONTROL_VARIABLE, None)
    if descriptor is None:
        yield
        return
    try:
        channel = socket.socket(fileno=int(descriptor))
    except (ValueError, OSError) as error:
        raise ConfigError(
            f"{CONTROL_VARIABLE} does not refer to a socket", hint="unset the variable"
        ) from error
    with channel:
        with suppress(ConnectionError):  # The thread handles a parent that is gone.
            _send(channel, run_id)
        server = threading.Thread(target=_serve, args=(channel, bench), daemon=True)
        server.start()
        try:
            yield
        finally:
            with suppress(OSError):  # macOS fails if the parent has already closed its end.
                channel.shutdown(socket.SHUT_RDWR)
            server.join()


def _serve(channel: socket.socket, bench: RunningBench) -> None:
    with suppress(ConnectionError), channel.makefile("rb") as lines:
        for line in lines:
            request = msgspec.json.decode(line, type=_TakeSnapshot | _Stop)
            if isinstance(request, _Stop):
                _send(channel, bench.stop(verify=request.verify))
            else:
                _send(channel, bench.snapshot())
    bench.stop(verify=False)


def _send(channel: socket.socket, message: object) -> None:
    channel.sendall(msgspec.json.encode(message) + b"\n")
