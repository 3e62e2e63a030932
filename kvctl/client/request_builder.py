"""Construction of requests, with client-side validation so that a mistake costs no round trip.

`operations` defines the options. This module checks them against the cluster and encodes them as
`EncodedWrite` or `EncodedGet`, which can be reused for any number of requests. `Client`,
`AsyncClient` and `Batch` all build their requests here.

A key is 1 to `key_bytes_max` bytes of UTF-8. A value is up to `value_bytes_max` arbitrary bytes,
and text is encoded as UTF-8. A causal context is decoded and checked against the key and cluster
before it is sent. Invalid input raises `InvalidRequestError` or a subclass, and nothing is sent.
"""

from collections.abc import Iterable, Sequence
from numbers import Real
from typing import TYPE_CHECKING, Any, cast

import msgspec

from kvctl.client.arguments import (
    as_bytes,
    check_integer,
    check_key,
    check_timeout,
    unique_elements,
)
from kvctl.client.expiry import Expiry, check_expires_ms
from kvctl.client.operations import (
    DELETE,
    GET,
    INCREMENT,
    PUT,
    SET_ADD,
    SET_REMOVE,
    AnyOptions,
    Operation,
    has_condition,
    requested_expiry,
    wrong_type_error,
)
from kvctl.client.request import (
    GRACE_SHARE,
    Pending,
    PendingGet,
    PendingIncrement,
    PendingPage,
    PendingPut,
    PendingSetUpdate,
    PendingTime,
    ScanCursor,
    plan_attempt,
)
from kvctl.client.request_loop import RequestLoop
from kvctl_node.causality.context_token import decode_token, token_from_text
from kvctl_node.causality.crdt import ELEMENTS_MAX
from kvctl_node.config import ClusterConfig, QuorumMode
from kvctl_node.config.data_centers import QUORUM_NAMES, ConsistencyLevel, Quorum, quorum_size
from kvctl_node.config.fixed_settings import SIBLING_COUNT_HINT, SIBLINGS_SIZE_HINT, VALUE_SIZE_HINT
from kvctl_node.errors import (
    LINEARIZABLE_HINT,
    NOT_LINEARIZABLE,
    ConfigError,
    InvalidRequestError,
    TooLargeError,
)
from kvctl_node.protocol.client_messages import (
    ClientConditionalPut,
    ClientExpiringPut,
    ClientGet,
    ClientPut,
    ClientRequest,
    ClientScan,
    ClientUpdate,
    PutKind,
    RepairMode,
    UpdateOperation,
)

if TYPE_CHECKING:
    from kvctl_node.causality.backup_restore import BackupObject

# These are plain integers because reading an enum member would slow down every request.
_OVERWRITE, _CONTEXT, _BLIND, _RESTORE, _UPDATE = (int(kind) for kind in PutKind)
_REPAIR_MODES = {mode.name.lower(): int(mode) for mode in RepairMode}
_SET_OPERATIONS = {SET_ADD: int(UpdateOperation.ADD), SET_REMOVE: int(UpdateOperation.REMOVE)}
_INCREMENT = int(UpdateOperation.INCREMENT)
_ELEMENT_OVERHEAD_BYTES = 5


QUORUM_NAMES_HINT = 'pass a number of replicas, or "one", "quorum" or "all"'
SIBLING_OVERHEAD_BYTES = 256
"""Upper bound on the size of a sibling, excluding its value."""


class _Timeouts(msgspec.Struct, frozen=True, gc=False):
    """The time limits of a new request."""

    total_s: float
    attempt_s: float
    """The time after which the first attempt is abandoned."""
    node_ms: int
    """The time until the deadline that is sent to the node."""


class _Condition(msgspec.Struct, frozen=True, gc=False):
    """The revision and the value that a conditional write requires."""

    revision: int | None
    value: bytes | None


class EncodedWrite(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Validated write options."""

    timeouts: _Timeouts
    kind: int = _OVERWRITE
    w: int | None = None
    """The wire value of W, or None for the default, which depends on the key."""
    quorum_name: Quorum | None = None
    mode: int = 0
    context: str | None = None
    via: str | None = None
    expiry: Expiry | None = None
    condition: _Condition | None = None


class EncodedGet(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Validated read options."""

    timeouts: _Timeouts
    r: int | None = None
    """The wire value of R, or None for the default, which depends on the key."""
    quorum_name: Quorum | None = None
    mode: int = 0
    repair: int = _REPAIR_MODES["async"]
    explain: bool = False
    lists: bool = False
    via: str | None = None
    allow_stale: bool | None = None


class RequestBuilder:
    """Factory for one client's requests, which assigns their IDs and deadlines."""

    def __init__(
        self, config: ClusterConfig, loop: RequestLoop, timeout_s: float, level: str | None = None
    ) -> None:
        """`timeout_s` and `level` are the defaults for requests. Raises `InvalidRequestError`."""
        self._is_multi_dc = bool(config.replicas)
        self._default_quorum = 0
        """Wire value of R and W for requests that specify neither a quorum nor a level."""
        self._default_quorum = self.encode_quorum("", None, level)
        self.default_level = level if level and self._is_multi_dc else config.level
        self._loop = loop
        self._next_id = loop.next_id
        self._cluster_id = config.cluster_id
        self.linearizable_prefixes = tuple(prefix.encode() for prefix in config.linearizable)
        self._key_bytes_max = config.limits.key_bytes_max
        self._value_bytes_max = config.limits.value_bytes_max
        self._limits = config.limits
        self._n = config.quorum.n
        self._skew_s = config.timing.clock_skew_ms / 1000
        self._clock = loop.clock
        self._monotonic = loop.monotonic
        self._default_put_timeouts = self._plan_timeouts(timeout_s, True)
        self._default_get_timeouts = self._plan_timeouts(timeout_s, False)
        self._default_write = EncodedWrite(timeouts=self._default_put_timeouts)
        self._default_restore = EncodedWrite(timeouts=self._default_put_timeouts, kind=_RESTORE)
        self._default_get = EncodedGet(timeouts=self._default_get_timeouts)
        # A loop usually passes the same options every time, so the latest encoding is kept.
        self._last_write: tuple[Operation, AnyOptions, EncodedWrite] = PUT, {}, self._default_write
        self._last_get: tuple[bool, AnyOptions, EncodedGet] = False, {}, self._default_get
        self.renew_client_id()

    def renew_client_id(self) -> None:
        """Choose a new random client ID.

        A forked child needs its own ID, because nodes would otherwise mistake the writes of one
        process for retries from the other.
        """
        self._client_id = self._loop.environment.rng.getrandbits(63)

    def build(
        self, operation: Operation, key: str | bytes, argument: Any, options: AnyOptions
    ) -> Pending:
        """Build the request for an operation, from the arguments of `KeyValueClient._run`."""
        if operation is GET:
            return self.get(key, self.encode_get(options), self._loop.read_bytes_max)
        if operation is PUT:
            return self.write(key, self.value_bytes(argument), self.encode_write(PUT, options))
        if operation is DELETE:
            return self.write(key, None, self.encode_write(DELETE, options))
        if operation is INCREMENT:
            return self.increment(key, argument, options)
        return self.update_set(operation, key, argument, options)

    def encode_write(self, operation: Operation, options: AnyOptions) -> EncodedWrite:
        """Validate and encode the options of a write, for reuse across writes. HOT PATH."""
        if not options:
            return self._default_write
        last_operation, last_options, encoded = self._last_write
        if operation is last_operation and options == last_options:
            return encoded
        operation.validate(options)
        w, level, mode = options.get("w"), options.get("level"), options.get("mode")
        context, timeout_s = options.get("context"), options.get("timeout_s")
        encoded = EncodedWrite(
            kind=_CONTEXT
            if context is not None
            else _BLIND
            if options.get("blind")
            else _OVERWRITE,
            w=None if w is None and level is None else self.encode_quorum("w", w, level),
            quorum_name=_name_of(w),
            mode=0 if mode is None else _parse_enum(QuorumMode, mode),
            context=context,
            via=options.get("via"),
            timeouts=self._timeouts(timeout_s, writes=True),
            expiry=requested_expiry(options)
            if "ttl_s" in options or "expires_ms" in options
            else None,
            condition=self._condition(options) if has_condition(options) else None,
        )
        # Expiries, conditions and named quorums depend on more than the options, so recheck them.
        if encoded.expiry is None and encoded.condition is None and encoded.quorum_name is None:
            self._last_write = operation, options, encoded
        return encoded

    def _condition(self, options: AnyOptions) -> _Condition:
        revision = 0 if options.get("if_absent") else options.get("if_revision")
        value = options.get("if_value")
        return _Condition(
            None if revision is None else int(revision),
            None if value is None else self.value_bytes(as_bytes(value, "`if_value`")),
        )

    def _prepare_linearizable(self, key: bytes) -> bool:
        """Return whether a key is linearizable, and if so, fetch the topology that routes it."""
        if not key.startswith(self.linearizable_prefixes):
            return False
        if not self._loop.refresher.is_current:
            self._loop.refresh_topology()
        return True

    def write(
        self,
        key: str | bytes,
        value: bytes | None,
        options: EncodedWrite,
        pending_class: type[PendingPut] = PendingPut,
        token: bytes = b"",
    ) -> PendingPut:
        """Build a put of a validated value, or a delete if `value` is None. HOT PATH.

        `token` is a validated causal context, for `options` that have none.
        """
        quorum, timeouts = options.w, options.timeouts
        key = self.key_bytes(key)
        is_linearizable = self.linearizable_prefixes and self._prepare_linearizable(key)
        if quorum is None:
            quorum = 0 if is_linearizable else self._default_quorum
        if options.context is not None:
            token = self.context_token(key, options.context)
        size = len(key) + len(token) + (0 if value is None else len(value))
        request_id = self._next_id()
        started_at, ahead_s = self._monotonic(), self._clock.ahead_s
        started_ms = int((started_at + ahead_s) * 1000)
        request = ClientPut(
            id=request_id,
            key=key,
            value=value,
            kind=options.kind,
            deadline_ms=started_ms + timeouts.node_ms,
            client=self._client_id,
            sequence=request_id,
            started_ms=started_ms,
            context=token,
            w=quorum,
            mode=options.mode,
            may_forward=options.kind != _OVERWRITE and not is_linearizable,
            may_redirect=options.via is None,
            needs_primaries=options.via is None,
        )
        deadline, attempt_ends = started_at + timeouts.total_s, started_at + timeouts.attempt_s
        pending = pending_class(
            self._loop, request, key, started_at, deadline, attempt_ends, options.via, size, ahead_s
        )
        if options.quorum_name is not None:
            pending.quorum_name = options.quorum_name
        if is_linearizable:
            pending.is_linearizable = True
        if options.expiry is not None:
            _add_expiry(pending, options.expiry, started_ms)
        if options.condition is not None:
            _add_condition(pending, options.condition)
        return pending

    def increment(self, key: str | bytes, by: int, options: AnyOptions) -> PendingIncrement:
        """Build an increment."""
        by = check_integer(by, "the increment")
        pending = self._update(PendingIncrement, key, self.encode_write(INCREMENT, options))
        _extend(pending, ClientUpdate, kind=_UPDATE, operation=_INCREMENT, by=by)
        return pending

    def update_set(
        self,
        operation: Operation,
        key: str | bytes,
        elements: Iterable[str | bytes],
        options: AnyOptions,
    ) -> PendingSetUpdate:
        """Build a request that adds elements to a set or removes them."""
        unique = unique_elements(elements)
        size = sum(map(len, unique))
        if len(unique) > ELEMENTS_MAX or size > self._value_bytes_max:
            raise TooLargeError(
                f"too many or too large elements: {len(unique)} with a total of {size} bytes (the "
                f"limits are {ELEMENTS_MAX} elements and {self._value_bytes_max} bytes)",
                hint="pass fewer elements, or split the set across several keys",
            )
        pending = self._update(PendingSetUpdate, key, self.encode_write(operation, options))
        code = _SET_OPERATIONS[operation]
        _extend(pending, ClientUpdate, kind=_UPDATE, operation=code, elements=unique)
        pending.content_bytes += size + _ELEMENT_OVERHEAD_BYTES * len(unique)
        return pending

    def _update[WriteT: PendingPut](
        self, kind: type[WriteT], key: str | bytes, options: EncodedWrite
    ) -> WriteT:
        """Build the overwrite that an update extends. Like one, it is forwarded only if needed."""
        return cast(WriteT, self.write(key, b"", options, kind))

    def restore(
        self, key: str | bytes, kept: BackupObject, token: bytes, w: Quorum | None = None
    ) -> PendingPut:
        """Build a put that replaces the versions covered by `token` with those from a backup."""
        # Imported here because only a restore needs it, and `kvctl get` must start quickly.
        import kvctl_node.causality.backup_restore as backups  # noqa: PLC0415

        plain = backups.count_plain_siblings(kept)
        plain_max = backups.restored_siblings_max(self._limits)
        if plain > plain_max:
            raise TooLargeError(
                f"the key would have {plain} siblings (the limit is {plain_max})",
                hint=SIBLING_COUNT_HINT,
            )
        for _, _, value in kept.siblings:
            if value:
                self.value_bytes(value)
        times_ms = [check_expires_ms(at_ms) for at_ms in kept.expires_ms if at_ms is not None]
        content = backups.encode_backup_object(kept)
        if len(content) > (bytes_max := backups.restored_bytes_max(self._limits)):
            raise TooLargeError(
                f"the record is too large: {len(content)} bytes (the limit is {bytes_max})",
                hint=SIBLINGS_SIZE_HINT,
            )
        options = self._default_restore
        if times_ms or w is not None:
            encoded = self.encode_write(PUT, {"w": w, "expires_ms": max(times_ms, default=None)})
            options = msgspec.structs.replace(encoded, kind=_RESTORE)
        return self.write(key, content, options, PendingPut, token)

    def encode_get(self, options: AnyOptions, lists: bool = False) -> EncodedGet:
        """Validate and encode the options of a get, for reuse across gets. HOT PATH."""
        if not (options or lists):
            return self._default_get
        last_lists, last_options, encoded = self._last_get
        if lists is last_lists and options == last_options:
            return encoded
        GET.validate(options)
        r, level, mode = options.get("r"), options.get("level"), options.get("mode")
        encoded = EncodedGet(
            r=None if r is None and level is None else self.encode_quorum("r", r, level),
            quorum_name=_name_of(r),
            mode=0 if mode is None else _parse_enum(QuorumMode, mode),
            repair=_REPAIR_MODES[options.get("repair", "async")],
            explain=bool(options.get("explain")),
            lists=bool(lists),
            allow_stale=options.get("allow_stale"),
            via=options.get("via"),
            timeouts=self._timeouts(options.get("timeout_s"), writes=False),
        )
        if encoded.quorum_name is None:  # A named quorum depends on the current replication factor.
            self._last_get = lists, options, encoded
        return encoded

    def get(self, key: str | bytes, options: EncodedGet, bytes_max: int = 0) -> PendingGet:
        """Build a get. A pipelined get must pass its `read_limit` as `bytes_max`. HOT PATH."""
        quorum, timeouts = options.r, options.timeouts
        key = self.key_bytes(key)
        is_linearizable = self.linearizable_prefixes and self._prepare_linearizable(key)
        if quorum is None:
            quorum = 0 if is_linearizable else self._default_quorum
        request_id = self._next_id()
        started_at, ahead_s = self._monotonic(), self._clock.ahead_s
        deadline_ms = int((started_at + ahead_s) * 1000) + timeouts.node_ms
        # Positional arguments are faster. The zeros are `attempt_ms` and `age_ms`.
        request = ClientGet(
            request_id, key, deadline_ms, quorum, options.mode, options.repair, options.explain,
            options.lists, 0, 0, bytes_max, may_redirect=options.via is None,
            needs_primaries=options.via is None,
        )  # fmt: skip
        deadline, attempt_ends = started_at + timeouts.total_s, started_at + timeouts.attempt_s
        pending = PendingGet(
            self._loop, request, key, started_at, deadline, attempt_ends, options.via, len(key),
            ahead_s,
        )  # fmt: skip
        if options.quorum_name is not None:
            pending.quorum_name = options.quorum_name
        pending.allow_stale = options.allow_stale
        if is_linearizable:
            pending.is_linearizable = True
            pending.begin_attempt(started_at, self._clock, skew_s=self._skew_s)
        return pending

    def page(
        self,
        cursor: ScanCursor,
        prefix: bytes,
        *,
        limit: int,
        r: Quorum | None = None,
        keys_only: bool = True,
        conflicts_only: bool = False,
        partial: bool = False,
        complete: bool = False,
        via: str | None = None,
        stop_partition: int = 0,
        digests: bool = False,
    ) -> PendingPage:
        """Build a request for a scan page of at most `limit` keys, starting at `cursor`."""
        partition, key = cursor
        ahead_s = self._clock.ahead_s
        request = ClientScan(
            id=0,
            partition=partition,
            key=key,
            prefix=prefix,
            limit=limit,
            deadline_ms=int(self._clock.wall_s() * 1000) + self._default_get_timeouts.node_ms,
            r=self.encode_quorum("r", r),
            keys_only=bool(keys_only),
            conflicts_only=bool(conflicts_only),
            partial=partial,
            complete=bool(complete),
            stop_partition=stop_partition,
            digests=digests,
            relay=b"" if via is None and not partial else None,
        )
        pending = self.generic_request(PendingPage, request, via)
        pending.quorum_name = _name_of(r)
        pending.clock_ahead_s = ahead_s
        return pending

    def cluster_time(self) -> PendingTime:
        """Build a request for the cluster time, which needs no quorum."""
        return self.generic_request(PendingTime, ClientGet(0, key=b"", deadline_ms=0), None)

    def generic_request[PendingT: Pending](
        self,
        kind: type[PendingT],
        request: ClientRequest,
        via: str | None,
        timeout_s: float | None = None,
    ) -> PendingT:
        """Assign an ID and a deadline to a request that is not a put or get."""
        request = msgspec.structs.replace(request, id=self._next_id())
        timeouts = self._timeouts(timeout_s, writes=False)
        now = self._monotonic()
        return kind(
            self._loop, request, b"", now, now + timeouts.total_s, now + timeouts.attempt_s, via
        )

    def _timeouts(self, timeout_s: float | None, *, writes: bool) -> _Timeouts:
        if timeout_s is None:
            return self._default_put_timeouts if writes else self._default_get_timeouts
        return self._plan_timeouts(timeout_s, writes)

    def _plan_timeouts(self, timeout_s: float, writes: bool) -> _Timeouts:
        budget_s = check_timeout(timeout_s) * (1 + GRACE_SHARE)
        attempt_s, node_s = plan_attempt(budget_s, writes=writes, skew_s=self._skew_s)
        return _Timeouts(budget_s, attempt_s, int(node_s * 1000))

    def key_bytes(self, key: str | bytes) -> bytes:
        """Validate a key and return it as bytes. Raises `InvalidRequestError`. HOT PATH."""
        if type(key) is not bytes:
            key = key.encode() if type(key) is str and key.isascii() else as_bytes(key, "key")
        if not (0 < len(key) <= self._key_bytes_max and key.isascii()):
            check_key(key, self._key_bytes_max)
        return key

    def value_bytes(self, value: str | bytes) -> bytes:
        """Validate a value and return it as bytes. Raises `InvalidRequestError`."""
        if type(value) is not bytes:
            value = as_bytes(value, "value")
        if len(value) > self._value_bytes_max:
            raise TooLargeError(
                f"value is too large: {len(value)} bytes (the limit is {self._value_bytes_max})",
                hint=VALUE_SIZE_HINT,
            )
        return value

    def check_siblings(self, values: Sequence[bytes | None]) -> None:
        """Raise `TooLargeError` if these siblings exceed the limits on number or total size."""
        limits = self._limits
        if len(values) > limits.siblings_max:
            raise TooLargeError(
                f"the key would have {len(values)} siblings (the limit is {limits.siblings_max})",
                hint=SIBLING_COUNT_HINT,
            )
        size_bytes = sum(
            len(value) + SIBLING_OVERHEAD_BYTES for value in values if value is not None
        )
        if size_bytes > limits.record_bytes_max:
            raise TooLargeError(
                f"the key's siblings would total {size_bytes} bytes "
                f"(the limit is {limits.record_bytes_max})",
                hint=SIBLINGS_SIZE_HINT,
            )

    def encode_quorum(
        self, option_name: str, count: Quorum | None, level: str | None = None
    ) -> int:
        """Return the wire value for R or W: a count, a consistency level, or 0 for the default.

        In a single-data-center cluster, every level maps to the default. Raises
        `InvalidRequestError` if both `count` and `level` are given, or if `count` is not between 1
        and N.
        """
        if level is not None:
            if count is not None:
                raise InvalidRequestError(f"`level` and `{option_name}` cannot be used together")
            encoded = _parse_enum(ConsistencyLevel, level)
            return encoded if self._is_multi_dc else 0
        if count is None:
            return self._default_quorum
        if type(count) is int and 0 < count <= self._n:
            return count
        if count in QUORUM_NAMES:
            if self._loop.refresher.is_stale:
                self._loop.refresh_topology()  # N may have changed with the cluster's size.
            topology = self._loop.router.topology
            return quorum_size(count, self._n if topology is None else topology.quorum.n)
        if count not in range(1, self._n + 1):
            if not isinstance(count, Real):
                raise wrong_type_error(
                    count, f"`{option_name}` must be an integer", QUORUM_NAMES_HINT
                )
            self._loop.refresh_topology()  # N may have grown with the cluster.
            topology = self._loop.router.topology
            self._n = self._n if topology is None else topology.quorum.n
        if count not in range(1, self._n + 1):
            raise InvalidRequestError(
                f"{option_name} must be between 1 and N={self._n}, not {count!r}",
                hint=f"use a quorum no larger than the replication factor ({self._n})",
            )
        return int(count)

    def context_token(self, key: bytes, context: str) -> bytes:
        """Validate a causal context and return its binary token.

        Raises `InvalidRequestError` or `WrongContextError`.
        """
        if not isinstance(context, str):
            raise wrong_type_error(
                context, "context must be a string", "pass the `.context` of a get or put result"
            )
        token = token_from_text(context)
        decode_token(token, cluster_id=self._cluster_id, key=key)
        return token


def _name_of(quorum: Quorum | None) -> Quorum | None:
    return quorum if isinstance(quorum, str) else None


def _extend(pending: PendingPut, message_class: type[ClientPut], **fields: Any) -> None:
    """Replace a put's message with one of a subclass, which has additional fields."""
    pending.request = message_class(**msgspec.structs.asdict(pending.request) | fields)


def _add_expiry(pending: PendingPut, expiry: Expiry, started_ms: int) -> None:
    expires_ms = expiry.ms
    if expiry.is_relative:
        pending.ttl_ms, expires_ms = expiry.ms, started_ms + expiry.ms
    *leading, may_redirect, needs_primaries, _, _ = msgspec.structs.astuple(pending.request)
    fields: tuple[Any, ...] = (*leading, expires_ms)
    pending.request = ClientExpiringPut(
        *fields,
        may_redirect=may_redirect,
        needs_primaries=needs_primaries,
        checks_ttl=expiry.is_relative,
    )


def _add_condition(pending: PendingPut, condition: _Condition) -> None:
    """Make a write conditional, or raise `InvalidRequestError` if its key is not linearizable.

    Releases that do not know the message cannot run a cluster that has linearizable keys.
    """
    if not pending.is_linearizable:
        raise InvalidRequestError(NOT_LINEARIZABLE, hint=LINEARIZABLE_HINT)
    _extend(pending, ClientConditionalPut, if_revision=condition.revision, if_value=condition.value)
    pending.content_bytes += len(condition.value or b"")


def _parse_enum(kind: type[QuorumMode] | type[ConsistencyLevel], text: str) -> int:
    """Return the wire value of a quorum mode or consistency level."""
    try:
        return int(kind.parse(text))
    except ConfigError as error:
        raise InvalidRequestError(error.message) from error
