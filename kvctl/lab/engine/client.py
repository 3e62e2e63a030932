"""A `KeyValueClient` whose requests are lab steps.

Every request uses a new lab client. A causal context is therefore always the latest context of an
earlier client, and can be translated to `--after CLIENT`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import islice
from typing import NamedTuple, Self

from kvctl.client import GetResult, PutResult, ScanGaps
from kvctl.lab.engine.step_driver import StepDriver
from kvctl.lab.steps.handlers import FILL_MAX
from kvctl.sim.cluster import expect_reply
from kvctl_node.causality.context_token import token_to_text
from kvctl_node.config.data_centers import Quorum, quorum_size
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError, UnavailableError
from kvctl_node.protocol.client_messages import ClientReply, GetDone, PutDone

REPLY_TIMEOUT_S = 10.0
"""An upper bound on the simulated duration of any request."""


class LabClient:
    """A client of a simulated cluster. See `kvctl.Client` for the methods."""

    usual_in_flight = FILL_MAX

    def __init__(self, driver: StepDriver, *, dc: str | None, level: str | None) -> None:
        self._driver, self._dc, self._level = driver, dc, level

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        """Do nothing, because there are no connections to close."""

    def check_replicas(self, *, r: Quorum | None = None, w: Quorum | None = None) -> None:
        n = self._driver.cluster.config.quorum.n
        for name, count in (("r", r), ("w", w)):
            if count is not None and quorum_size(count, n) > n:
                raise InvalidRequestError(f"{name} must be between 1 and {n}, not {count}")

    def _quorum(self, quorum: Quorum | None) -> int | str | None:
        """Return the value of a step's -r or -w option."""
        return quorum_size(quorum, self._driver.cluster.config.quorum.n) if quorum else self._level

    def get(
        self,
        key: bytes,
        *,
        r: Quorum | None = None,
        mode: str | None = None,
        repair: str = "async",
        via: str | None = None,
        explain: bool = False,
    ) -> GetResult:
        options = {"-r": self._quorum(r), "--mode": mode, "--repair": repair != "async" and repair}
        reply = expect_reply(self._request(["get", _text(key)], via, options), GetDone)
        return GetResult(
            key,
            reply.content,
            cluster_id=self._cluster_id,
            coordinator=reply.coordinator,
            replied=reply.replied,
            degraded=reply.degraded,
        )

    def put(
        self,
        key: bytes,
        value: bytes | None,
        *,
        w: Quorum | None = None,
        mode: str | None = None,
        context: str | None = None,
        blind: bool = False,
        via: str | None = None,
        ttl_s: float | None = None,
        expires_ms: int | None = None,
    ) -> PutResult:
        """Write a value, or a tombstone if `value` is None."""
        words = ["del", _text(key)] if value is None else ["put", _text(key), _text(value)]
        after = context and self._client_with_context(key, context)
        options = {"-w": self._quorum(w), "--mode": mode, "--blind": blind, "--after": after}
        if expires_ms is not None:
            ttl_s = (expires_ms - self._driver.cluster.wall_ms) / 1000
        if ttl_s is not None:
            options["--ttl"] = f"{max(1, round(ttl_s * 1000))}ms"
        reply = expect_reply(self._request(words, via, options), PutDone)
        return PutResult(key, reply, cluster_id=self._cluster_id)

    def delete(
        self,
        key: bytes,
        *,
        context: str | None = None,
        w: Quorum | None = None,
        mode: str | None = None,
        via: str | None = None,
    ) -> PutResult:
        return self.put(key, None, context=context, w=w, mode=mode, via=via)

    def scan(
        self,
        prefix: bytes = b"",
        *,
        keys_only: bool = False,
        conflicts_only: bool = False,
        limit: int | None = None,
        r: Quorum | None = None,
        via: str | None = None,
        gaps: ScanGaps | None = None,
    ) -> Iterator[GetResult]:
        """Scan the keys that start with `prefix`.

        A single step lists the keys. Each key is then read, unless `keys_only` is true.
        """
        self._driver.step("scan", *([_text(prefix)] if prefix else []))
        keys = self._driver.cluster.scanned_keys
        if keys_only:
            return (GetResult(key, b"", cluster_id=self._cluster_id) for key in keys[:limit])
        results = (self.get(key, r=r, via=via) for key in keys)
        siblings_min = 2 if conflicts_only else 1
        return islice((result for result in results if len(result.values) >= siblings_min), limit)

    def batch(self, in_flight: int, *, ordered: bool) -> LabBatch:
        return LabBatch(self._driver, self, can_fill=not (self._dc or self._level))

    @property
    def _cluster_id(self) -> str:
        return self._driver.cluster.config.cluster_id

    def _request(
        self, words: Sequence[str], via: str | None, options: Mapping[str, object]
    ) -> ClientReply:
        """Send a request as a step, and advance the run until the reply arrives."""
        driver = self._driver
        routing = {"--via": via or self._node_in_dc(), **options, "--as": driver.new_client_name()}
        driver.step(*words, options=routing)
        cluster = driver.cluster
        request_id = cluster.log.requests[-1].request.id
        end_s = cluster.time_s + REPLY_TIMEOUT_S
        while request_id not in cluster.log.replies and cluster.time_s < end_s:
            driver.step("settle" if cluster.in_flight.flights else "time")
        if cluster.in_flight.flights:
            driver.step("settle")
        if request_id not in cluster.log.replies:
            raise (UnavailableError if words[0] == "get" else IndeterminateError)(
                "no node responded"
            )
        return cluster.log.replies[request_id].reply

    def _node_in_dc(self) -> str | None:
        """Return a node in the client's data center, preferably a running one."""
        if self._dc is None:
            return None
        names, running = self._driver.select([f"@{self._dc}"]), self._driver.cluster.running()
        return next((name for name in names if name in running), names[0])

    def _client_with_context(self, key: bytes, token: str) -> str:
        """Return the lab client whose latest causal context for `key` is `token`."""
        for (client, seen_key), seen in self._driver.cluster.context_tokens.items():
            if seen_key == key and token_to_text(seen) == token:
                return client
        raise InvalidRequestError(
            "unknown causal context: use one returned by an earlier request in this run"
        )


class _Outcome(NamedTuple):
    """A minimal substitute for `Pending`, with only the attributes that `kvctl load` reads."""

    error: StoreError | None


class _Write(NamedTuple):
    key: bytes
    value: bytes | None
    blind: bool
    w: Quorum | None
    on_done: Callable[[_Outcome], None]
    expires_ms: int | None


class LabBatch:
    """The part of `Batch` that `kvctl load` uses.

    Writes are held until the `with` block ends. Records that differ only by a counter then become a
    single `fill` step, which keeps a large load from flooding the lab's history.
    """

    def __init__(self, driver: StepDriver, client: LabClient, *, can_fill: bool) -> None:
        self._driver, self._client, self._can_fill = driver, client, can_fill
        self._writes: list[_Write] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, *exception: object) -> None:
        if kind is not None or not self._writes:
            return
        if templates := self._fill_templates():
            self._driver.step("fill", str(len(self._writes)), *templates)
            for write, reply in zip(self._writes, self._driver.cluster.fill_replies, strict=True):
                write.on_done(_Outcome(_write_error(reply)))
            return
        for write in self._writes:
            try:
                self._client.put(
                    write.key,
                    write.value,
                    blind=write.blind,
                    w=write.w,
                    expires_ms=write.expires_ms,
                )
            except StoreError as error:
                write.on_done(_Outcome(error))
            else:
                write.on_done(_Outcome(None))

    def put(
        self,
        key: str,
        value: bytes | None = None,
        *,
        blind: bool,
        joins: bool,
        w: Quorum | None,
        on_done: Callable[[_Outcome], None],
        expires_ms: int | None = None,
    ) -> None:
        """Queue a write, or a delete if there is no value."""
        self._writes.append(_Write(key.encode(), value, blind, w, on_done, expires_ms))

    delete = put

    def check(self, key: str, value: bytes | None) -> None:
        """Raise `InvalidRequestError` if the value cannot be written in a step."""
        _text(value or b"")

    def check_siblings(self, values: Sequence[bytes | None]) -> None:
        """Accept any number of siblings. The nodes enforce their own limit."""

    def wait(self) -> None:
        """Do nothing, because writes are held until the batch ends.

        The loader calls this method whenever its input is idle.
        """

    def _fill_templates(self) -> tuple[str, str] | None:
        """Try to express all queued writes as a single `fill` step.

        Return that step's key and value templates, or None if the writes follow no such pattern.
        """
        count, last = len(self._writes), self._writes[-1]
        if not self._can_fill or count > FILL_MAX or last.value is None:
            return None
        key, value = (data.replace(b"%d" % count, b"$n") for data in (last.key, last.value))
        for number, write in enumerate(self._writes, 1):
            expected = tuple(data.replace(b"$n", b"%d" % number) for data in (key, value))
            if (write.key, write.value) != expected or write.blind or write.w or write.expires_ms:
                return None
        return _text(key), _text(value)


def _write_error(reply: ClientReply | None) -> StoreError | None:
    if reply is None:
        return IndeterminateError("no node responded")
    try:
        expect_reply(reply, PutDone)
    except StoreError as error:
        return error
    return None


def _text(data: bytes) -> str:
    try:
        return data.decode()
    except UnicodeDecodeError as error:
        raise InvalidRequestError("the lab supports only UTF-8 keys and values") from error
