"""The requests that measure one quorum setting, for one row of a `comparison`.

Each key goes through these steps, once in every pass:

1. A put carries the causal context of the previous one, as Dynamo's do. A plain put would also
   wait for R replicas, and hide what a small W gains. The first put is blind for the same reason.
2. Right after the acknowledgment, a *probe* reads the key through another live primary, chosen at
   random. Only probes measure staleness, because a normal get tends to reach the put's coordinator.
   A probe has no failover, so its failure does not count. It repairs nothing, and has its own
   client, so it changes neither the replicas nor the routing of the other requests.
3. A little later, a get with normal routing reads the key.

The puts and gets measure availability and latency. Keys do not wait for each other, so a request
that times out delays only the later steps of its own key.
"""

import asyncio
import random
import time
from collections.abc import Awaitable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from kvctl.bench.histogram import LatencyHistogram
from kvctl.bench.workload import key_checksum
from kvctl.client.async_client import AsyncClient
from kvctl.client.operations import GetOptions, WriteOptions
from kvctl.client.results import GetResult, PutResult
from kvctl.errors import ClusterUnreachableError
from kvctl.schemas.faults import QuorumOutlook
from kvctl.schemas.reports import ComparedQuorum, ComparedRequests
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError

GET_DELAY_S = 0.5
"""The time from a put to its get, in which the put reaches the replicas that it did not await."""
_FAILURES = (UnavailableError, IndeterminateError, ClusterUnreachableError)
"""The errors that a fault causes. Any other error ends the run."""


@dataclass
class _Key:
    name: bytes
    primaries: tuple[str, ...]
    sent: int = 0
    """The sequence number of the last put."""
    acked: int = 0
    """The sequence number of `write`."""
    write: PutResult | None = None
    """The last put that was acknowledged."""
    coordinators: set[str] = field(default_factory=set)
    """The coordinators of the acknowledged puts, which a network partition may separate."""

    def value(self, sequence: int) -> bytes:
        """Return a value in the format of `workload`, which a `cleanup` recognizes."""
        return sequence.to_bytes(4) + key_checksum(self.name)


@dataclass
class _Tally:
    latencies: LatencyHistogram = field(default_factory=LatencyHistogram)
    failed: int = 0
    indeterminate: int = 0

    async def measure[T](self, request: Awaitable[T]) -> T | None:
        """Count a request, and return its result, or None if it failed."""
        started_s = time.monotonic()
        try:
            result = await request
        except _FAILURES as error:
            self.failed += 1
            self.indeterminate += isinstance(error, IndeterminateError)
            return None
        self.latencies.record(time.monotonic() - started_s)
        return result

    def summary(self) -> ComparedRequests:
        succeeded = self.latencies.total()
        return ComparedRequests(
            requests=succeeded + self.failed,
            succeeded=_share(succeeded, succeeded + self.failed),
            p50_ms=self.latencies.percentile_ms(50),
            p99_ms=self.latencies.percentile_ms(99),
        )


def _share(count: int, total: int) -> float | None:
    return count / total if total else None


class QuorumLoad:
    """The keys, clients and counts of one quorum setting."""

    def __init__(
        self,
        setting: QuorumOutlook,
        primaries_by_key: Mapping[bytes, tuple[str, ...]],
        live: Collection[str],
        *,
        client: AsyncClient,
        prober: AsyncClient,
    ) -> None:
        self._setting, self._live = setting, live
        self._client, self._prober = client, prober
        self._keys = [_Key(*item) for item in primaries_by_key.items()]
        self._get_options: GetOptions = {"mode": setting.mode}
        self._write_options: WriteOptions = {"mode": setting.mode}
        if setting.level == "quorum":
            self._get_options["r"], self._write_options["w"] = setting.r, setting.w
        else:
            self._get_options["level"] = self._write_options["level"] = setting.level
        self._gets, self._puts = _Tally(), _Tally()
        self._probes = self._stale = self._wrong = 0
        self.removed = 0
        """The number of keys that `delete_keys` has deleted."""

    async def connect(self) -> None:
        """Fetch the topology, so that no measured request waits for it."""
        await asyncio.gather(self._client.describe(), self._prober.describe())

    async def run(self, passes: Sequence[float], pass_s: float, gives_up_s: float) -> None:
        """Spread the keys evenly over each pass. `passes` has their start times on `monotonic`.

        A key that has fallen behind begins no pass after the time `gives_up_s`.
        """

        async def follow(position: int, key: _Key) -> None:
            for start_s in passes:
                # The random part keeps the settings from always queuing in the same order.
                due_s = start_s + pass_s * (position + random.random()) / len(self._keys)
                await asyncio.sleep(due_s - time.monotonic())
                if time.monotonic() < gives_up_s:
                    await self._exercise(key)

        await asyncio.gather(*(follow(*item) for item in enumerate(self._keys)))

    async def _exercise(self, key: _Key) -> None:
        key.sent += 1
        value, context = key.value(key.sent), key.write.context if key.write else None
        options = self._write_options | {"context": context, "blind": context is None}
        write = await self._puts.measure(self._client.put(key.name, value, **options))
        if write is not None:
            key.acked, key.write = key.sent, write
            key.coordinators.add(write.coordinator)
            await self._probe(key, write.coordinator)
        await asyncio.sleep(GET_DELAY_S)
        read = await self._gets.measure(self._client.get(key.name, **self._get_options))
        if read is not None:
            self._verify(key, read)

    async def _probe(self, key: _Key, coordinator: str) -> None:
        others = [name for name in key.primaries if name != coordinator and name in self._live]
        if not others:
            return
        options = self._get_options | {"via": random.choice(others), "repair": "none"}
        with suppress(StoreError):  # This includes the rejection of a node that has been removed.
            read = await self._prober.get(key.name, **options)
            self._probes += 1
            self._stale += self._verify(key, read)

    def _verify(self, key: _Key, read: GetResult) -> bool:
        """Count a read if it is wrong, and return whether it missed the acknowledged write."""
        sequences = [int.from_bytes((value or b"")[:4]) for value in read.values]
        newest = max(sequences, default=0)
        is_foreign = newest > key.sent or list(read.values) != list(map(key.value, sequences))
        is_stale = newest < key.acked
        self._wrong += is_foreign or (is_stale and not self._may_be_stale(read, key.write))
        return is_stale

    def _may_be_stale(self, read: GetResult, write: PutResult | None) -> bool:
        if self._setting.stale_cause in ("no_overlap", "local_level"):
            return True
        # The prediction is no guide here, because a fault may have begun during the run.
        is_degraded = read.degraded or read.possibly_stale or bool(write and write.degraded)
        return self._setting.mode == "sloppy" and is_degraded

    async def delete_keys(self) -> bool:
        """Delete the acknowledged writes, and return whether no other write can remain.

        The deletes have the settings and coordinators of the puts, so they reach the same replicas.
        """
        deletes = _Tally()

        async def delete(key: _Key, context: str) -> None:
            options = self._write_options | {"context": context}
            results = [
                await deletes.measure(self._client.delete(key.name, **options | {"via": node}))
                for node in key.coordinators
            ]
            self.removed += all(results)

        await asyncio.gather(*(delete(key, key.write.context) for key in self._keys if key.write))
        return not (deletes.failed or self._puts.indeterminate)

    def summary(self) -> ComparedQuorum:
        """Return the measurements so far."""
        return ComparedQuorum(
            predicted=self._setting,
            get=self._gets.summary(),
            put=self._puts.summary(),
            probes=self._probes,
            stale=_share(self._stale, self._probes),
            wrong=self._wrong,
        )
