"""The requests that one benchmark client sends, and the verification of every response.

Each key belongs to one client and has at most one request in flight, so the client knows what a
read may return. A value identifies its sequence number, key and run:

    4 bytes sequence | 4 bytes CRC-32 of run and key | padding

A get must return a value that this run wrote to the key, no newer than the last value sent.
Wherever the store guarantees it (see `freshness`), the value must also be no older than the last
one acknowledged. Any other response is wrong.

* `overwrite` puts cycle through the client's existing keys.
* `blind` puts supersede nothing, so each uses a new key to avoid creating siblings. These keys are
  never read, so they all get the same value. New linearizable keys get ordinary puts instead.
* Gets choose a key at random. `mixed` alternates puts and gets.
* `incr` cycles through the keys and adds 1 to each. The total that it returns has the same bounds
  as a get: the number of increments acknowledged, and the number sent.

With a `rate`, requests follow a fixed schedule, and latency is measured from the scheduled time.
A stall therefore counts against every request that it delays, which avoids coordinated omission
(see `schedule`).

All keys start with `bench/` and the run ID, so that `cleanup.remove_keys` can find them. An
interrupt ends a run early and returns the measurement so far.
"""

import time
import zlib
from collections.abc import Callable, Iterator, Sequence
from itertools import count, cycle
from operator import attrgetter, itemgetter
from random import Random
from typing import Protocol, TypedDict, cast, runtime_checkable

import msgspec
from msgspec.structs import replace

from kvctl.bench.bulk_writes import write_all
from kvctl.bench.freshness import Freshness
from kvctl.bench.meter import Measurement, Meter
from kvctl.bench.read_back import INTERRUPTED, BenchClient, ReadBack
from kvctl.bench.schedule import Schedule
from kvctl.client.batch import Batch
from kvctl.client.batch_protocols import KeyRecord, ReadWriteBatch, TimedRequest
from kvctl.client.client import Client
from kvctl.client.operations import GetOptions
from kvctl_node.advice import Advice
from kvctl_node.errors import (
    IndeterminateError,
    InvalidRequestError,
    ProtocolError,
    StoreError,
    UnavailableError,
)
from kvctl_node.protocol.client_messages import GetDone, PutDone

KEY_PREFIX = "bench/"
COUNTERS_MARKER = b"counters"
"""The last part of the key that proves that a benchmark wrote the counters next to it."""
VALUE_BYTES_MIN = 8
PADDING = b"."
SECONDS_MAX = 86_400
INTERVAL_S_MIN = 0.1
_SAMPLE_BATCH = 64
"""The number of keys to read that are sampled in one call, which is cheaper than one by one."""


class WorkloadOptions(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The workload settings that all clients of a run share."""

    workload: str = "put"
    put_kind: str = "overwrite"
    in_flight: int = 0
    """The number of requests in flight per client. `run_bench` replaces 0 with a default."""
    seconds: float = 10.0
    """The duration of the measurement, excluding the warm-up."""
    warm_up_s: float = 1.0
    value_bytes: int = 100
    keys: int = 10_000
    """The number of keys per client."""
    run: int = 0
    """A random ID that distinguishes this run's keys and values from those of other runs."""
    rate: float = 0.0
    """Requests per second, or 0 for no limit. `run_bench` divides them among the clients."""
    verify: bool = False
    """Whether to read every key back after the measurement."""
    interval_s: float | None = None
    """The length of the intervals that `run_bench` reports during the run, if any."""
    r: int | None = None
    w: int | None = None
    """The write quorum. R and W are options of each request, which only the built-in engine takes.

    They apply to the preload and the workload. None stands for the client's default.
    """

    @property
    def preloads(self) -> bool:
        """Whether the keys are written before the run. A workload of blind puts needs none."""
        return not (self.workload == "put" and self.put_kind == "blind")

    def validate(self) -> None:
        """Raise `InvalidRequestError` for the first invalid option."""
        if self.workload not in ("put", "get", "mixed", "incr"):
            raise InvalidRequestError(
                f"the workload must be put, get, mixed or incr, not {self.workload!r}"
            )
        if self.put_kind not in ("overwrite", "blind"):
            raise InvalidRequestError(f"--put must be overwrite or blind, not {self.put_kind!r}")
        if self.workload == "incr" and self.put_kind == "blind":
            raise InvalidRequestError("--put blind cannot be used with --workload incr")
        if self.verify and (self.workload == "incr" or self.put_kind == "blind"):
            raise InvalidRequestError("--verify cannot be used with --put blind or --workload incr")
        if self.workload == "incr" and self.r is not None:
            raise InvalidRequestError(
                "-r cannot be used with --workload incr",
                hint=Advice(
                    "an increment reads with the cluster's R; change it with {}", ("config", "set")
                ),
            )
        if self.in_flight < 1:
            raise InvalidRequestError("--in-flight must be at least 1")
        if self.seconds > SECONDS_MAX:
            raise InvalidRequestError("--time must be at most 24 hours")
        if not self.seconds > 0:
            raise InvalidRequestError(f"--time must be positive, not {self.seconds} seconds")
        if self.interval_s is not None and not INTERVAL_S_MIN <= self.interval_s <= SECONDS_MAX:
            raise InvalidRequestError(
                "--interval must be between 100 milliseconds and 24 hours",
                hint="use a duration such as `--interval 1s`",
            )
        if self.value_bytes < VALUE_BYTES_MIN:
            raise InvalidRequestError(
                f"--value-size {self.value_bytes} is too small: verifying a value requires at "
                f"least {VALUE_BYTES_MIN} bytes"
            )
        if self.keys < 2 * self.in_flight:
            raise InvalidRequestError(
                f"--keys {self.keys} is too small for --in-flight {self.in_flight}",
                hint=f"use at least {2 * self.in_flight} keys; the benchmark sends only one "
                "request at a time for each key",
            )


def key_checksum(key: bytes) -> bytes:
    """Return the four bytes that tie a value to its key."""
    return zlib.crc32(key).to_bytes(4, "big")


class _WriteQuorum(TypedDict, total=False):
    """The option that puts and increments have in common."""

    w: int


class _OwnedKey:
    """The client's record of what it has written to and read from one of its keys."""

    def __init__(self, key: bytes) -> None:
        self.key = key  # The key includes the run ID.
        self.checksum = key_checksum(key)
        self.sent = 0
        self.acked = 0
        self.acknowledgment: object = None
        """The raw reply to the last successful write."""
        self.may_lag = False
        """Whether an increment had a weakened quorum, so that any later total may omit it."""
        self.busy = False
        self.verified: bytes | None = None
        """The last stored object that passed verification. An identical response skips decoding."""
        self.newest = 0
        """The highest sequence number in `verified`."""

    @property
    def text(self) -> str:
        return self.key.decode()


@runtime_checkable
class _LinearizableKeys(Protocol):
    """The client of a store that can have linearizable keys."""

    def is_linearizable(self, key: bytes) -> bool: ...


def _preload_error(error: StoreError) -> StoreError:
    """Return an error of the same type, and thus with the same exit code, for a failed preload."""
    hint = error.advice
    if isinstance(error, UnavailableError | IndeterminateError):
        # The store's hint is about retrying one request, with options that a benchmark lacks.
        hint = "start the benchmark while the store accepts writes, and inject faults afterward"
    return type(error)(f"cannot preload the benchmark keys: {error.message}", hint=hint)


def _alternate(
    reads: Iterator[bytes], writes: Iterator[tuple[bytes, bytes]]
) -> Iterator[tuple[bytes, bytes | None]]:
    """Yield a read and a write in turn, as a key and a value. A read's value is None."""
    for key in reads:
        yield key, None
        yield next(writes)


class WorkloadClient:
    """One benchmark client. Call `preload`, then `run`."""

    def __init__(
        self,
        client: BenchClient,
        options: WorkloadOptions,
        number: int,
        *,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Create client `number` of a run. `clock` must be the clock that times requests."""
        options.validate()
        if options.workload == "incr" and not isinstance(client, Client):
            raise InvalidRequestError(
                "the incr workload requires a running cluster of the built-in engine",
                hint="use `--workload put`, `get` or `mixed`",
            )
        self._clock = clock
        self._client = client
        self._options = options
        self._prefix = f"{KEY_PREFIX}{options.run:x}/{number}/".encode()
        self._padding = PADDING * (options.value_bytes - VALUE_BYTES_MIN)
        self._rng = Random(options.run + number)
        self._keys = [_OwnedKey(b"%s%d" % (self._prefix, index)) for index in range(options.keys)]
        self._marker = self._prefix + COUNTERS_MARKER
        self._markers = [_OwnedKey(self._marker)] if options.workload == "incr" else []
        self._by_key = {owned.key: owned for owned in self._markers + self._keys}
        self._writes_new_keys = options.put_kind == "blind"
        self._is_linearizable = isinstance(client, _LinearizableKeys) and client.is_linearizable(
            self._prefix
        )
        defaults = client.describe().quorum
        quorum = replace(defaults, r=options.r or defaults.r, w=options.w or defaults.w)
        self._freshness = Freshness(quorum, self._is_linearizable)
        # An external store rejects these options even if they are None.
        self._r: GetOptions = {"r": options.r} if options.r else {}
        self._w: _WriteQuorum = {"w": options.w} if options.w else {}
        self.meter = Meter(clock)

    def preload(self, *, retry: bool = True) -> None:
        """Write every key, and raise the store's error if one cannot be written.

        Pass `retry=False` for a simulated cluster, which does not change while this waits.
        """
        if not self._options.preloads:
            return
        try:
            for owned_keys in self._markers, self._keys:
                keys = (owned.key for owned in owned_keys)
                if error := write_all(keys, self._preload_keys, retry=retry):
                    raise _preload_error(error) from error
        except KeyboardInterrupt:
            self.meter.on_interrupt()  # This makes `run` return immediately.
        for sample in self.meter.measured.samples:
            raise _preload_error(ProtocolError(sample))

    def _preload_keys(self, keys: Sequence[bytes]) -> dict[bytes, StoreError]:
        """Write the keys, and return the failures instead of counting them as errors."""
        errors = {}
        is_counter = self._options.workload == "incr" and self._marker not in keys

        def on_done(pending: TimedRequest) -> None:
            if pending.error is not None:
                errors[pending.key] = pending.error
            elif is_counter:
                self._on_increment(pending)
            else:
                self._on_put(pending)

        with self._client.batch(on_done=on_done) as batch:
            for key in keys:
                owned = self._by_key[key]
                if is_counter:
                    owned.sent += 1
                    cast("Batch", batch).increment(key, **self._w)
                else:
                    # A retry must supersede the earlier attempt, which may have been stored.
                    blind = not (self._is_linearizable or owned.sent)
                    batch.put(key, self._next_value(owned), blind=blind, **self._w)
        return errors

    def run(self) -> Measurement:
        """Warm up, measure for the configured duration, and drain the requests in flight."""
        measured = self.meter.measured
        if self._options.verify:
            measured.unchecked, measured.unchecked_reason = len(self._keys), INTERRUPTED
        try:
            if not measured.interrupted:
                self._measure()
                if self._options.verify and self.meter.may_verify:
                    self._read_back()
        except KeyboardInterrupt:
            self.meter.on_interrupt()
        return measured

    def _measure(self) -> None:
        meter, schedule = self.meter, None
        meter.start(self._options.warm_up_s, self._options.seconds)
        if rate := self._options.rate:
            phase = self._rng.random()  # This keeps the clients out of step.
            schedule = Schedule(rate, meter.from_s, lambda: meter.until_s, phase=phase)
        try:
            self._submit(schedule)
        finally:
            meter.finish()
            if schedule is not None:
                # A request that became due just as another thread stopped the run is extra.
                meter.measured.missed = max(schedule.total - meter.answered, 0)

    # ------------------------------------------------------------ requests

    def _submit(self, schedule: Schedule | None) -> None:
        """Keep requests in flight until the measurement ends."""
        reads, writes = self._reads(), self._writes()
        blind = self._writes_new_keys and not self._is_linearizable
        with self._client.batch(self._options.in_flight) as batch:
            if schedule is not None:
                # The `wait` of an external store's batch takes a timeout too.
                times = schedule.times(self._clock, cast("Batch", batch).wait)
                self.meter.schedule = schedule
                self._submit_on_schedule(batch, times, reads, writes, blind=blind)
                self.meter.schedule = None  # Any remaining requests are missed, not waiting.
                ended_s = max(self._clock(), self.meter.until_s)
                self.meter.measured.sending_s = ended_s - self.meter.from_s
            elif self._options.workload == "get":
                keys = self._until_the_end(reads, bytes)
                batch.get_all(keys, on_done=self._on_get, **self._r)
            elif self._options.workload == "put":
                pairs = self._until_the_end(writes, itemgetter(0))
                batch.put_all(pairs, blind=blind, on_done=self._on_put, **self._w)
            elif self._options.workload == "incr":
                for owned in self._until_the_end(self._idle_keys(), attrgetter("key")):
                    self._increment(batch, owned)
            else:
                for key, value in self._until_the_end(_alternate(reads, writes), itemgetter(0)):
                    if value is None:
                        batch.get(key, on_done=self._on_get, **self._r)
                    else:
                        batch.put(key, value, blind=blind, on_done=self._on_put, **self._w)

    def _submit_on_schedule(
        self,
        batch: ReadWriteBatch,
        times: Iterator[float],
        reads: Iterator[bytes],
        writes: Iterator[tuple[bytes, bytes]],
        *,
        blind: bool,
    ) -> None:
        """Submit each request when it is due, or as soon afterward as the batch has room."""
        workload = self._options.workload
        idle_keys = self._idle_keys()
        for number, due_s in enumerate(times):
            if workload == "incr":
                owned = next(idle_keys)
                self.meter.scheduled[owned.key] = due_s
                self._increment(batch, owned)
            elif workload == "get" or (workload == "mixed" and number % 2):
                key = next(reads)
                self.meter.scheduled[key] = due_s
                batch.get(key, on_done=self._on_get, **self._r)
            else:
                key, value = next(writes)
                self.meter.scheduled[key] = due_s
                batch.put(key, value, blind=blind, on_done=self._on_put, **self._w)

    def _read_back(self) -> None:
        """Look for the last write of every key, which the workload may never have read."""
        measured = self.meter.measured
        stale: dict[bytes, str] = {}

        def lacks_write(pending: TimedRequest) -> bool:
            owned, reply = self._by_key[pending.key], cast("GetDone", pending.reply)
            if problem := self._verify_content(owned, reply, pending):
                self.meter.count_error(problem)
                return False
            if problem := self._verify_freshness(owned, reply):
                stale[owned.key] = problem
            return owned.newest < owned.acked

        in_flight = self._options.in_flight
        check = ReadBack(
            self._client, self._by_key, lacks_write, in_flight=in_flight, clock=self._clock
        )
        try:
            check.run()
            measured.was_read_back = True
        finally:
            measured.lost, measured.unchecked = len(check.lost), len(check.unchecked)
            measured.unreadable, measured.unchecked_reason = len(check.unreadable), check.reason
            measured.lost_example = check.lost[0].decode() if check.lost else ""
            for key in sorted(stale.keys() - set(check.lost)):
                self.meter.count_error(stale[key])

    def _until_the_end[Request](
        self, requests: Iterator[Request], key_of: Callable[[Request], bytes]
    ) -> Iterator[Request]:
        """Yield requests while the measurement lasts, and record when each was sent. HOT PATH.

        The caller must submit a request before it takes the next one. Submitting can block until a
        slot is free, and the request's latency counts from then.
        """
        meter, clock = self.meter, self._clock
        now_s = clock()
        while now_s < meter.until_s:
            request = next(requests)
            yield request
            meter.sent[key_of(request)] = now_s = clock()

    def _idle_keys(self) -> Iterator[_OwnedKey]:
        return (owned for owned in cycle(self._keys) if not owned.busy)

    def _reads(self) -> Iterator[bytes]:
        """Yield random idle keys, and mark each as busy."""
        while True:
            for owned in self._rng.choices(self._keys, k=_SAMPLE_BATCH):
                if not owned.busy:
                    owned.busy = True
                    yield owned.key

    def _writes(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the next writes.

        Blind puts each use a new key. Overwrites cycle through the idle keys with new values.
        """
        if self._writes_new_keys:
            value = bytes(VALUE_BYTES_MIN) + self._padding
            yield from ((b"%sb%d" % (self._prefix, index), value) for index in count())
        while True:
            for owned in self._keys:
                if not owned.busy:
                    yield owned.key, self._next_value(owned)

    def _next_value(self, owned: _OwnedKey) -> bytes:
        owned.sent += 1
        owned.busy = True
        return owned.sent.to_bytes(4, "big") + owned.checksum + self._padding

    def _increment(self, batch: ReadWriteBatch, owned: _OwnedKey) -> None:
        assert isinstance(batch, Batch)
        owned.sent += 1
        owned.busy = True
        batch.increment(owned.key, on_done=self._on_increment, **self._w)

    # ------------------------------------------------------------ verification

    def _on_increment(self, pending: TimedRequest) -> None:
        owned, reply = self._by_key[pending.key], pending.reply
        owned.busy = False
        if pending.error is not None:
            self.meter.count_failure(pending, pending.error, is_write=True)
            return
        assert isinstance(reply, PutDone)
        owned.may_lag |= self._freshness.was_weakened(reply, owned.acknowledgment)
        owned.acked, owned.acknowledgment = owned.acked + 1, reply
        must_be_fresh = self._freshness.is_guaranteed(reply.degraded) and not owned.may_lag
        total = int(reply.result)
        if (owned.acked if must_be_fresh else 1) <= total <= owned.sent:
            self.meter.count_success(pending, is_write=True, is_stale=total < owned.acked)
        else:
            self.meter.count_failure(
                pending,
                f"wrong total: {owned.text} returned {total} after {owned.acked} of {owned.sent} "
                "increments were acknowledged",
                is_write=True,
            )

    def _on_put(self, pending: TimedRequest) -> None:
        """Record the result of a put. A blind put is only counted, since its key is never read."""
        owned = self._by_key.get(pending.key)
        if owned is not None:
            owned.busy = False
            if pending.error is None:
                owned.acked, owned.acknowledgment = owned.sent, pending.reply
        if pending.error is None:
            self.meter.count_success(pending, is_write=True)
        else:
            self.meter.count_failure(pending, pending.error, is_write=True)

    def _on_get(self, pending: TimedRequest) -> None:
        owned = self._by_key[pending.key]
        owned.busy = False
        reply = pending.reply
        if not isinstance(reply, GetDone):
            assert pending.error is not None
            self.meter.count_failure(pending, pending.error, is_write=False)
            return
        problem = self._verify_content(owned, reply, pending)
        if problem := problem or self._verify_freshness(owned, reply):
            self.meter.count_failure(pending, problem, is_write=False)
        else:
            self.meter.count_success(pending, is_write=False, is_stale=owned.newest < owned.acked)

    def _verify_content(self, owned: _OwnedKey, reply: GetDone, pending: TimedRequest) -> str:
        """Return an error message if a get returned what the run has not written, or else ""."""
        if reply.content != owned.verified:
            problem = self._verify_values(owned, reply.content, pending.result())
            if problem:
                return problem
        newest = owned.newest
        if newest > owned.sent:
            return f"{owned.text} returned version {newest}, but the latest written is {owned.sent}"
        return ""

    def _verify_freshness(self, owned: _OwnedKey, reply: GetDone) -> str:
        """Return an error message if a get with valid content is too stale, or else ""."""
        if owned.newest < owned.acked and self._freshness.must_see(reply, owned.acknowledgment):
            return (
                f"stale read: {owned.text} returned version {owned.newest} after version "
                f"{owned.acked} was acknowledged"
            )
        return ""

    def _verify_values(self, owned: _OwnedKey, content: bytes, result: KeyRecord) -> str:
        """Return an error message if the response has an invalid value, or "" otherwise."""
        newest = 0
        try:
            for value in result.values or ():
                sequence = self._parse_sequence(owned, value)
                if sequence is None:
                    return f"{result.text} returned a value that this run never wrote to that key"
                newest = max(newest, sequence)
        except ProtocolError as error:
            return f"cannot decode the value of {result.text}: {error.message}"
        owned.verified, owned.newest = content, newest
        return ""

    def _parse_sequence(self, owned: _OwnedKey, value: bytes | None) -> int | None:
        """Return the sequence number in `value`, or None if it is corrupt or not for this key."""
        if value is None or value[4:] != owned.checksum + self._padding:
            return None
        return int.from_bytes(value[:4], "big")
