"""What one client of a benchmark does, and how it verifies every answer.

Every key belongs to one client and has at most one request in flight, so that client knows what a
read may return. A value says which one of which key and run it is:

    4 bytes sequence | 4 bytes CRC-32 of run and key | padding

A get must return a value that this run wrote to this key. The value must not be newer than the last
one sent. Where R + W > N, it must not be older than the last one acknowledged. (A sloppy quorum
without a primary does not promise that; its answers say `degraded`.) Any other answer is an error.

* `overwrite` puts write to the client's existing keys in turn.
* `blind` puts supersede nothing, so each writes a new key; writing a key twice would make siblings.
  Nobody reads these keys, so all get the same value.
* Gets choose a key at random. `mixed` alternates puts and gets.

All keys begin with `bench/` and the run's id (`cleanup`). An interrupt ends a run early, with the
measurement so far.
"""

from __future__ import annotations

import time
import zlib
from collections.abc import Callable, Iterator
from itertools import count, takewhile
from random import Random

import msgspec

from kvctl.bench.histogram import LatencyHistogram
from kvctl.client.client import Client
from kvctl.client.request import Pending
from kvctl.client.results import GetResult
from kvctl_node.errors import InvalidRequestError, ProtocolError
from kvctl_node.protocol.client_messages import GetDone

KEY_PREFIX = "bench/"
VALUE_BYTES_MIN = 8
SECONDS_MAX = 86_400
_ERROR_SAMPLES = 5
_DRAWN_TOGETHER = 64
"""Keys to read are drawn in groups, which costs less than one at a time."""


class WorkloadOptions(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What every client of a run does. Sizes in bytes, times in seconds."""

    workload: str = "put"
    put_kind: str = "overwrite"
    in_flight: int = 0
    """Requests outstanding, per client. `run_bench` chooses a number in the place of 0."""
    seconds: float = 10.0
    """Measured time; the warm-up comes before it."""
    warm_up_s: float = 1.0
    value_bytes: int = 100
    keys: int = 10_000
    """Keys per client."""
    run: int = 0
    """Random; tells this run's keys and values from another's."""

    def validate(self) -> None:
        """Raises `InvalidRequestError` on the first option that cannot be."""
        if self.workload not in ("put", "get", "mixed"):
            raise InvalidRequestError(
                f"the workload must be put, get or mixed, not {self.workload!r}"
            )
        if self.put_kind not in ("overwrite", "blind"):
            raise InvalidRequestError(f"--put must be overwrite or blind, not {self.put_kind!r}")
        if self.in_flight < 1:
            raise InvalidRequestError("--in-flight must be at least 1")
        if self.seconds > SECONDS_MAX:
            raise InvalidRequestError("--time must be at most 24 hours")
        if not self.seconds > 0:
            raise InvalidRequestError(f"--time must be positive, not {self.seconds} seconds")
        if self.value_bytes < VALUE_BYTES_MIN:
            raise InvalidRequestError(
                f"--value-size {self.value_bytes} is too small: verifying a value requires at "
                f"least {VALUE_BYTES_MIN} bytes"
            )
        if self.keys < 2 * self.in_flight:
            raise InvalidRequestError(
                f"--keys {self.keys} is too small for --in-flight {self.in_flight}",
                hint=f"use at least {2 * self.in_flight} keys; each key has at most one request in "
                "flight",
            )


class Measurement(msgspec.Struct):
    """What one client measured, as it travels to the process that sums up."""

    ops: int = 0
    """Verified answers within the measured time."""
    errors: int = 0
    """Failures and wrong answers, warm-up included."""
    seconds: float = 0.0
    histogram: dict[int, int] = {}
    """Of a `LatencyHistogram`."""
    samples: list[str] = []
    """The first few errors, for people."""
    interrupted: bool = False


class _OwnedKey:
    """What the client knows of one of its keys."""

    def __init__(self, key: bytes) -> None:
        self.key = key  # the run is a part of it
        self.mark = zlib.crc32(key).to_bytes(4, "big")
        self.sent = 0
        self.acked = 0
        self.busy = False
        self.verified: bytes | None = None
        """The last stored object that was verified. An equal answer needs no second check."""
        self.newest = 0
        """Number of the newest value in `verified`."""

    @property
    def text(self) -> str:
        return self.key.decode()


class WorkloadClient:
    """One client of a run: `preload`, then `run`."""

    def __init__(
        self,
        client: Client,
        options: WorkloadOptions,
        number: int,
        *,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """`number` tells the clients of a run apart. `clock`: by which requests are timed."""
        options.validate()
        self._clock = clock
        self._client = client
        self._options = options
        self._prefix = f"{KEY_PREFIX}{options.run:x}/{number}/".encode()
        self._padding = b"." * (options.value_bytes - VALUE_BYTES_MIN)
        self._rng = Random(options.run + number)
        self._keys = [_OwnedKey(b"%s%d" % (self._prefix, index)) for index in range(options.keys)]
        self._by_key = {owned.key: owned for owned in self._keys}
        self._is_blind = options.put_kind == "blind"
        self._histogram = LatencyHistogram()
        self._measured = Measurement()
        self._measure_from = self._measure_until = float("inf")
        quorum = client.describe().quorum
        self._reads_see_acks = quorum.r + quorum.w > quorum.n
        self._may_miss_when_degraded = quorum.mode == "sloppy"

    def preload(self) -> None:
        """Write every key once, unless the workload makes its own. Raises the first failure."""
        if self._options.workload == "put" and self._is_blind:
            return
        try:
            with self._client.batch(on_done=self._on_put) as batch:
                for owned in self._keys:
                    batch.put(owned.key, self._next_value(owned), blind=True)
        except KeyboardInterrupt:
            self._measured.interrupted = True  # `run` is over at once
        for sample in self._measured.samples:
            raise ProtocolError(f"cannot preload the benchmark keys: {sample}")

    def run(self) -> Measurement:
        """Warm up, measure for the given time, take back what is in flight."""
        measured = self._measured
        self._measure_from = self._clock() + self._options.warm_up_s
        self._measure_until = self._measure_from + self._options.seconds
        measured.seconds = self._options.seconds
        try:
            if not measured.interrupted:
                self._submit()
        except KeyboardInterrupt:
            measured.interrupted = True
        if measured.interrupted:
            over = min(self._clock(), self._measure_until)
            measured.seconds = max(over - self._measure_from, 0.0)
        measured.histogram = dict(self._histogram)
        return measured

    # ------------------------------------------------------------ submitting

    def _submit(self) -> None:
        """Keep requests under way until the time is over."""
        reads, writes, blind = self._reads(), self._writes(), self._is_blind
        with self._client.batch(self._options.in_flight) as batch:
            if self._options.workload == "get":
                batch.get_all(takewhile(self._has_time, reads), on_done=self._on_get)
            elif self._options.workload == "put":
                pairs = takewhile(self._has_time, writes)
                batch.put_all(pairs, blind=blind, on_done=self._on_put)
            else:
                for key in takewhile(self._has_time, reads):
                    batch.get(key, on_done=self._on_get)
                    batch.put(*next(writes), blind=blind, on_done=self._on_put)

    def _has_time(self, _: object) -> bool:
        return self._clock() < self._measure_until

    def _reads(self) -> Iterator[bytes]:
        """Idle keys by chance."""
        while True:
            for owned in self._rng.choices(self._keys, k=_DRAWN_TOGETHER):
                if not owned.busy:
                    owned.busy = True
                    yield owned.key

    def _writes(self) -> Iterator[tuple[bytes, bytes]]:
        """New keys for blind puts; else new values for the idle keys, in turn."""
        if self._is_blind:
            value = bytes(VALUE_BYTES_MIN) + self._padding
            yield from ((b"%sb%d" % (self._prefix, one), value) for one in count())
        while True:
            for owned in self._keys:
                if not owned.busy:
                    yield owned.key, self._next_value(owned)

    def _next_value(self, owned: _OwnedKey) -> bytes:
        owned.sent += 1
        owned.busy = True
        return owned.sent.to_bytes(4, "big") + owned.mark + self._padding

    # ------------------------------------------------------------ verifying

    def _on_put(self, pending: Pending) -> None:
        """For a blind put this only counts: nobody reads its key."""
        owned = self._by_key.get(pending.key)
        if owned is not None:
            owned.busy = False
            if pending.error is None:
                owned.acked = owned.sent
        self._count(pending, "" if pending.error is None else pending.error.message)

    def _on_get(self, pending: Pending) -> None:
        owned = self._by_key[pending.key]
        owned.busy = False
        if isinstance(pending.reply, GetDone):
            self._count(pending, self._complaint(owned, pending.reply, pending))
        else:
            assert pending.error is not None
            self._count(pending, pending.error.message)

    def _complaint(self, owned: _OwnedKey, reply: GetDone, pending: Pending) -> str:
        """What is wrong with an answer, "" if nothing is."""
        if reply.content != owned.verified:
            complaint = self._look_inside(owned, reply.content, pending.result())
            if complaint:
                return complaint
        newest = owned.newest
        if newest > owned.sent:
            return f"{owned.text} returned version {newest}, but the latest written is {owned.sent}"
        promised = self._reads_see_acks and not (reply.degraded and self._may_miss_when_degraded)
        if newest < owned.acked and promised:
            return (
                f"stale read: {owned.text} returned version {newest} after version {owned.acked} "
                "was acknowledged"
            )
        return ""

    def _look_inside(self, owned: _OwnedKey, content: bytes, result: GetResult) -> str:
        """What is wrong with the values in an answer, "" if nothing is."""
        newest = 0
        try:
            for value in result.values:
                sequence = self._sequence_of(owned, value)
                if sequence is None:
                    return f"{result.text} returned a value that this run never wrote to that key"
                newest = max(newest, sequence)
        except ProtocolError as error:
            return f"cannot decode the value of {result.text}: {error.message}"
        owned.verified, owned.newest = content, newest
        return ""

    def _sequence_of(self, owned: _OwnedKey, value: bytes | None) -> int | None:
        """The sequence number in a value; None unless it is whole and of this key and run."""
        if value is None or value[4:] != owned.mark + self._padding:
            return None
        return int.from_bytes(value[:4], "big")

    def _count(self, pending: Pending, complaint: str) -> None:
        measured = self._measured
        if complaint:
            measured.errors += 1
            if len(measured.samples) < _ERROR_SAMPLES:
                measured.samples.append(complaint)
        elif self._measure_from <= pending.finished_at <= self._measure_until:
            measured.ops += 1
            self._histogram.record(pending.finished_at - pending.started_at)
