"""A `KeyValueClient` whose requests are lab steps.

Every request uses a new lab client. A causal context is therefore always the latest context of an
earlier client, and can be translated to `--after CLIENT`.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Unpack

from kvctl.client import GetResult, KeyValueClient, PutResult, ScanGaps
from kvctl.client.arguments import as_bytes, check_integer, unique_elements
from kvctl.client.batch_failures import BatchFailures, RequestOutcome
from kvctl.client.batch_protocols import OnWrite, WriteBatch
from kvctl.client.operations import (
    DELETE,
    GET,
    INCREMENT,
    PUT,
    SET_ADD,
    SET_REMOVE,
    AnyOptions,
    Operation,
    PutOptions,
    Support,
    WriteOptions,
    requested_expiry,
)
from kvctl.client.results import IncrementResult, SetResult
from kvctl.engine.capabilities import UnsupportedError
from kvctl.engine.node_selectors import nodes_by_dc
from kvctl.extensions.lab.engine.step_driver import StepDriver
from kvctl.extensions.lab.steps.handlers import FILL_MAX
from kvctl.extensions.simulated_cluster.cluster import expect_reply
from kvctl_node.causality.context_token import token_to_text
from kvctl_node.config.data_centers import Quorum, quorum_size, unknown_dc_error
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError, UnavailableError
from kvctl_node.protocol.client_messages import ClientReply, GetDone, PutDone

REPLY_TIMEOUT_S = 10.0
"""An upper bound on the simulated duration of any request."""
_SUPPORT = Support(
    "the lab",
    {
        GET: "r level mode via repair explain",  # The engine explains a read from its history.
        PUT: "w level mode via context blind ttl_s expires_ms if_revision if_value if_absent",
        DELETE: "w level mode via context blind if_revision if_value",
        **dict.fromkeys((INCREMENT, SET_ADD), "w level mode via ttl_s expires_ms"),
        SET_REMOVE: "w level mode via",
    },
    UnsupportedError,
)


class LabClient(KeyValueClient):
    """A client of a simulated cluster. See `kvctl.Client` for the methods."""

    def __init__(self, driver: StepDriver, *, dc: str | None, level: str | None) -> None:
        self._driver, self._dc, self._level = driver, dc, level
        self.cluster = driver.cluster.config.name
        self._closed = False

    @property
    def usual_in_flight(self) -> int:
        return FILL_MAX

    @property
    def closed(self) -> bool:
        return self._closed

    def close(self) -> None:
        self._closed = True

    def check_replicas(self, *, r: Quorum | None = None, w: Quorum | None = None) -> None:
        n = self._driver.cluster.config.quorum.n
        for name, count in (("r", r), ("w", w)):
            if count is not None and quorum_size(count, n) > n:
                raise InvalidRequestError(f"{name} must be between 1 and {n}, not {count}")

    def _quorum(self, quorum: Quorum | None) -> int | str | None:
        """Return the value of a step's -r or -w option."""
        return quorum_size(quorum, self._driver.cluster.config.quorum.n) if quorum else self._level

    def _run(
        self, operation: Operation, key: str | bytes, argument: Any, options: AnyOptions
    ) -> Any:
        _SUPPORT.validate(operation, options)
        key = as_bytes(key, "key")
        if operation is GET:
            return self._get(key, options)
        result, flags = PutResult, {}
        if operation is PUT:
            words = ["put", _text(key), _text(as_bytes(argument, "value"))]
        elif operation is DELETE:
            words = ["del", _text(key)]
        elif operation is INCREMENT:
            result, words = IncrementResult, ["incr", _text(key)]
            if check_integer(argument, "the increment") != 1:
                flags["--by"] = (argument,)
        else:
            action = "add" if operation is SET_ADD else "rm"
            result = SetResult
            words = ["set", action, _text(key), *map(_text, unique_elements(argument))]
        reply = self._request(words, options.get("via"), flags | self._write_flags(key, options))
        return result(key, expect_reply(reply, PutDone), cluster_id=self._cluster_id)

    def _get(self, key: bytes, options: AnyOptions) -> GetResult:
        repair = options.get("repair", "async")
        flags = {
            "-r": options.get("level") or self._quorum(options.get("r")),
            "--mode": options.get("mode"),
            "--repair": None if repair == "async" else repair,
        }
        reply = expect_reply(self._request(["get", _text(key)], options.get("via"), flags), GetDone)
        result = GetResult(
            key,
            reply.content,
            cluster_id=self._cluster_id,
            coordinator=reply.coordinator,
            replied=reply.replied,
            degraded=reply.degraded,
            is_linearizable=self._driver.cluster.is_linearizable(key),
        )
        result.missing_primaries = reply.missing_primaries
        result.possibly_stale = bool(reply.missing_primaries)
        return result

    def _write_flags(self, key: bytes, options: AnyOptions) -> dict[str, Any]:
        """Return the step options for a put, a delete or an update."""
        context, revision, value = map(options.get, ("context", "if_revision", "if_value"))
        flags = {
            "-w": options.get("level") or self._quorum(options.get("w")),
            "--mode": options.get("mode"),
            "--blind": options.get("blind"),
            "--after": context and self._client_with_context(key, context),
            "--if-revision": revision is not None and (revision,),
            "--if-value": value is not None and (_text(as_bytes(value, "`if_value`")),),
            "--if-absent": options.get("if_absent"),
        }
        if (expiry := requested_expiry(options)) is not None:
            ttl_ms = expiry.ms - (0 if expiry.is_relative else self._driver.cluster.wall_ms)
            flags["--ttl"] = f"{max(1, ttl_ms)}ms"
        return flags

    def scan(
        self,
        prefix: str | bytes = "",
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
        self._driver.step("scan", *([_text(as_bytes(prefix, "prefix"))] if prefix else []))
        keys = self._driver.cluster.scanned_keys
        if keys_only:
            return (GetResult(key, b"", cluster_id=self._cluster_id) for key in keys[:limit])
        results = (self.get(key, r=r, via=via, repair="none") for key in keys)
        siblings_min = 2 if conflicts_only else 1
        return islice((result for result in results if len(result.values) >= siblings_min), limit)

    def batch(
        self,
        in_flight: int | None = None,
        *,
        ordered: bool = False,
        on_done: OnWrite | None = None,
        raise_errors: bool = True,
    ) -> LabBatch:
        can_fill = not (self._dc or self._level)
        return LabBatch(self._driver, self, on_done, can_fill=can_fill, raise_errors=raise_errors)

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
        dcs = nodes_by_dc(self._driver.cluster.config)
        if self._dc not in dcs:
            raise unknown_dc_error(self._dc, dcs)
        names, running = dcs[self._dc], self._driver.cluster.running()
        return next((name for name in names if name in running), names[0])

    def _client_with_context(self, key: bytes, token: str) -> str:
        """Return the lab client whose latest causal context for `key` is `token`."""
        for (client, seen_key), seen in self._driver.cluster.context_tokens.items():
            if seen_key == key and token_to_text(seen) == token:
                return client
        raise InvalidRequestError(
            "unknown causal context: use one returned by an earlier request in this run"
        )


class _Write(RequestOutcome):
    """A queued write, or a delete if `value` is None."""

    def __init__(
        self, key: bytes, value: bytes | None, options: AnyOptions, on_done: OnWrite | None
    ) -> None:
        super().__init__(key)
        self.value, self.options, self.on_done = value, options, on_done


class LabBatch(WriteBatch):
    """A batch that holds its writes until the `with` block ends.

    Records that differ only by a counter then become a single `fill` step, which keeps a large load
    from flooding the lab's history. The writes run one at a time, and `joins` has no effect.
    """

    def __init__(
        self,
        driver: StepDriver,
        client: LabClient,
        on_done: OnWrite | None,
        *,
        can_fill: bool,
        raise_errors: bool,
    ) -> None:
        self._failures = BatchFailures(raise_errors=raise_errors)
        self._driver, self._client, self._can_fill = driver, client, can_fill
        self._on_done = on_done
        self._writes: list[_Write] = []

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        if kind is None and self._writes:
            self._run_writes()
            self._failures.raise_unseen()

    def _run_writes(self) -> None:
        if templates := self._fill_templates():
            self._driver.step("fill", str(len(self._writes)), *templates)
            for write, reply in zip(self._writes, self._driver.cluster.fill_replies, strict=True):
                self._finish(write, _write_error(reply))
            return
        for write in self._writes:
            try:
                if write.value is None:
                    self._client.delete(write.key, **write.options)
                else:
                    self._client.put(write.key, write.value, **write.options)
            except StoreError as failure:
                self._finish(write, failure)
            else:
                self._finish(write, None)

    def put(
        self,
        key: str | bytes,
        value: bytes | str,
        *,
        joins: bool = False,
        on_done: OnWrite | None = None,
        **options: Unpack[PutOptions],
    ) -> _Write:
        return self._queue(key, as_bytes(value, "value"), options, on_done)

    def delete(
        self,
        key: str | bytes,
        *,
        joins: bool = False,
        on_done: OnWrite | None = None,
        **options: Unpack[WriteOptions],
    ) -> _Write:
        return self._queue(key, None, options, on_done)

    def check(self, key: str | bytes, value: str | bytes | None) -> None:
        """Raise `InvalidRequestError` if the value cannot be written in a step."""
        _text(as_bytes(value or b"", "value"))

    def wait(self) -> None:
        """Do nothing, because writes are held until the batch ends.

        The loader calls this method whenever its input is idle.
        """

    def _queue(
        self, key: str | bytes, value: bytes | None, options: AnyOptions, on_done: OnWrite | None
    ) -> _Write:
        _SUPPORT.validate(DELETE if value is None else PUT, options)
        self._writes.append(_Write(as_bytes(key, "key"), value, options, on_done or self._on_done))
        return self._writes[-1]

    def _finish(self, write: _Write, error: StoreError | None) -> None:
        write.failure = error
        if error is not None:
            self._failures.add(write, has_callback=write.on_done is not None)
        if write.on_done is not None:
            write.on_done(write)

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
            has_options = not write.options.items() <= PUT.defaults.items()
            if (write.key, write.value) != expected or has_options:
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
