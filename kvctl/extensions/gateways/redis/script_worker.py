"""The gateway's end of the worker process, which runs one block with scripts at a time.

A script can crash Lua, or spend minutes in one library call that nothing can interrupt. The worker
(`script_worker_main`) only computes a result for the gateway to commit, so its death fails one
block and changes no data. The next block starts a new worker.

Messages are MessagePack, preceded by their length. The gateway never blocks on the socket.
"""

import selectors
import signal
import socket
import subprocess
import sys
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from msgspec import msgpack

from kvctl.client.clock import monotonic
from kvctl.errors import NodeStartError
from kvctl.extensions.gateways.redis.block import Attempt, AttemptCallback, AttemptResult, Block
from kvctl.extensions.gateways.redis.key_scheduler import OPERATION_TIMEOUT_S
from kvctl.extensions.gateways.redis.read_modify_write import ABSENT
from kvctl.extensions.gateways.redis.resp_encoder import PONG, error

CPU_S_MAX: Final = 1.0
"""The CPU time for one block, after which the kernel ends the worker."""
HEADER_BYTES: Final = 4
HUNG_S: Final = 15.0
"""The time after which a worker that neither replies nor uses up its CPU time is replaced."""
_EXPIRY_INTERVAL_S: Final = 0.05
_RECEIVE_BYTES: Final = 64 * 1024
_TIMED_OUT: Final = error("the script timed out, and had no effect", "UNAVAILABLE")


def frame(message: Attempt | AttemptResult) -> bytes:
    """Encode a message with its length."""
    data = msgpack.encode(message)
    return len(data).to_bytes(HEADER_BYTES) + data


@dataclass
class _Job:
    attempt: Attempt
    deadline_s: float
    on_done: AttemptCallback | None
    """The callback, or None once it has been called."""

    def complete(self, result: AttemptResult) -> None:
        on_done, self.on_done = self.on_done, None
        if on_done is not None:
            on_done(result)


class ScriptWorker:
    """A queue of attempts for the worker. Call `poll` in every iteration of the event loop."""

    def __init__(self, selector: selectors.BaseSelector) -> None:
        """The worker's socket is registered with `selector`, with this object as its data."""
        self.process: subprocess.Popen[bytes] | None = None
        self._selector = selector
        self._queue: deque[_Job] = deque()
        self._running: _Job | None = None
        self._unsent, self._received = bytearray(), bytearray()
        self._hung_at_s = self._expire_at_s = 0.0

    def start(self) -> None:
        """Start the worker and wait until it responds. Raises `NodeStartError`."""
        results: list[AttemptResult] = []
        self.submit(Attempt(Block([[b"PING"]], 2), None, ABSENT, 0, 0), HUNG_S, results.append)
        while not results:
            self.poll()
            if self._selector.select(_EXPIRY_INTERVAL_S):
                self.transfer()
        if results[0].reply != PONG:
            raise NodeStartError("the script worker did not start; reinstall the lupa package")

    def submit(self, attempt: Attempt, timeout_s: float | None, on_done: AttemptCallback) -> None:
        """Queue an attempt. If it fails or times out, its result is an error and no write."""
        self._queue.append(_Job(attempt, monotonic() + (timeout_s or OPERATION_TIMEOUT_S), on_done))

    def poll(self) -> None:
        """Fail the attempts that have timed out, and send the next one if the worker is idle."""
        if not (self._queue or self._running):
            return
        if (now_s := monotonic()) >= self._expire_at_s:
            self._expire_at_s = now_s + _EXPIRY_INTERVAL_S
            for job in (self._running, *self._queue):
                if job is not None and now_s >= job.deadline_s:
                    job.complete(AttemptResult(None, _TIMED_OUT))
            self._queue = deque(job for job in self._queue if job.on_done is not None)
        if self._running and now_s >= self._hung_at_s:
            self.stop()
        if self._queue and not self._running:
            self._running, self._hung_at_s = self._queue.popleft(), now_s + HUNG_S
            self._unsent = bytearray(frame(self._running.attempt))
            try:
                if self.process is None:
                    self._spawn()
                self._send()
            except OSError as cause:
                self.stop(f"the script worker failed: {cause.strerror}")

    def transfer(self) -> None:
        """Read and write as much as the socket allows. Call this when the socket is ready."""
        if self.process is None:
            return
        try:
            if self._unsent:
                self._send()
            data = self._socket.recv(_RECEIVE_BYTES)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        received = self._received
        received += data
        if not data or self._running is None:
            self.stop()
        elif len(received) >= HEADER_BYTES + int.from_bytes(received[:HEADER_BYTES]):
            job, self._running, self._received = self._running, None, bytearray()
            job.complete(msgpack.decode(received[HEADER_BYTES:], type=AttemptResult))

    def stop(self, reason: str = "the script worker crashed") -> None:
        """End the worker, and fail the attempt that it was running."""
        if self.process is not None:
            self._selector.unregister(self._socket)
            self._socket.close()
            self.process.kill()
            if self.process.wait() == -signal.SIGPROF:
                reason = f"it exceeded the CPU time limit of {CPU_S_MAX:g} s"
        job, self._running, self.process, self._received = self._running, None, None, bytearray()
        if job is not None:
            job.complete(AttemptResult(None, job.attempt.block.abort_reply(reason)))

    def _spawn(self) -> None:
        self._socket, theirs = socket.socketpair()
        with theirs:
            command = [sys.executable, "-P", "-m", f"{__name__}_main"]
            self.process = subprocess.Popen(command, stdin=theirs.fileno())
        self._socket.setblocking(False)
        self._selector.register(self._socket, selectors.EVENT_READ, self)

    def _send(self) -> None:
        with suppress(BlockingIOError):
            del self._unsent[: self._socket.send(self._unsent)]
        events = selectors.EVENT_READ | (selectors.EVENT_WRITE if self._unsent else 0)
        self._selector.modify(self._socket, events, self)
