"""Arguments into requests: checked here, so that a mistake costs no round trip.

Options are checked and looked up once, as `PutTerms` and `GetTerms`, for one request or for a
million. Whatever sends puts and gets makes them here.

Keys are UTF-8 text of 1 to `key_bytes_max` bytes, values any bytes up to `value_bytes_max` (text is
encoded as UTF-8). A causal context is decoded and checked against key and cluster before it
travels. Everything wrong raises `InvalidRequestError` or its kin: definitely nothing was sent.
"""

from __future__ import annotations

from collections.abc import Sequence
from numbers import Real
from random import SystemRandom
from typing import TYPE_CHECKING, TypeVar

import msgspec

from kvctl.client.clock import monotonic
from kvctl.client.request import (
    GRACE_SHARE,
    Pending,
    PendingGet,
    PendingPage,
    PendingPut,
    Place,
    plan_attempt,
)
from kvctl.client.request_loop import RequestLoop
from kvctl_node.causality.context_token import decode_token, token_from_text
from kvctl_node.causality.restore import encode_kept
from kvctl_node.config import ClusterConfig, QuorumMode
from kvctl_node.config.data_centers import Level
from kvctl_node.errors import ConfigError, InvalidRequestError, TooLargeError
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientRequest,
    ClientScan,
    PutKind,
    RepairMode,
)

if TYPE_CHECKING:
    from kvctl_node.causality.restore import KeptObject

# Plain integers: reading an enum member costs a tenth of a whole request.
_OVERWRITE, _CONTEXT, _BLIND, _RESTORE = (int(kind) for kind in PutKind)
_REPAIRS = {"async": int(RepairMode.ASYNC), "blocking": int(RepairMode.BLOCKING)}


SIBLING_BYTES = 256
"""More than a sibling takes besides its value."""


_Time = tuple[float, float, int]
"""Of a request: seconds in all, and for the first attempt; milliseconds until the node must not act
any more."""
PutTerms = tuple[int, int, int, str | None, str | None, _Time]
"""Kind, W, mode, context, node and time: options as requests have them."""
GetTerms = tuple[int, int, int, bool, bool, str | None, _Time]
"""R, mode, repair, whether to explain, whether it belongs to a listing, node and time."""


Question = TypeVar("Question", bound=Pending)


class RequestBuilder:
    """Makes the requests of one client instance, numbered and stamped."""

    def __init__(
        self, config: ClusterConfig, loop: RequestLoop, timeout_s: float, level: str | None = None
    ) -> None:
        """`timeout_s` and `level`: for requests that name none. Raises `InvalidRequestError`."""
        self._has_centers = bool(config.replicas)
        self._usual = 0
        """What stands for R and W where a request names neither, nor a level."""
        self._usual = self.replicas("", None, level)
        self._loop = loop
        self._next_id = loop.next_id
        self._cluster_id = config.cluster_id
        self._key_bytes_max = config.limits.key_bytes_max
        self._value_bytes_max = config.limits.value_bytes_max
        self._limits = config.limits
        self._n = config.quorum.n
        self._skew_s = config.timing.clock_skew_ms / 1000
        self._clock = loop.clock
        self._usual_put = self._time(timeout_s, True)
        self._usual_get = self._time(timeout_s, False)
        self.begin_anew()

    def begin_anew(self) -> None:
        """Number the requests of another client from now on, also in a forked child: two processes
        with one identity would each take the other's writes for repetitions of their own."""
        self._client = SystemRandom().getrandbits(63)

    def put_terms(
        self,
        w: int | None = None,
        mode: str | None = None,
        context: str | None = None,
        blind: bool = False,
        via: str | None = None,
        timeout_s: float | None = None,
        level: str | None = None,
    ) -> PutTerms:
        """The options of `Client.put`, for as many puts and deletes as they hold for."""
        if blind and context is not None:
            raise InvalidRequestError(
                "a blind put overwrites nothing, so it cannot take a causal context",
                hint="pass either `context` or `blind`, not both",
            )
        return (
            _CONTEXT if context is not None else _BLIND if blind else _OVERWRITE,
            self.replicas("w", w, level),
            0 if mode is None else _number_of(QuorumMode, mode),
            context,
            via,
            self._usual_put if timeout_s is None else self._time(timeout_s, True),
        )

    def put(self, key: str | bytes, value: bytes | str, terms: PutTerms) -> PendingPut:
        """A put."""
        return self._write(key, self.value_bytes(value), terms)

    def delete(self, key: str | bytes, terms: PutTerms) -> PendingPut:
        """A delete."""
        return self._write(key, None, terms)

    def _write(self, key: str | bytes, value: bytes | None, terms: PutTerms) -> PendingPut:
        """HOT PATH."""
        kind, replicas, mode, context, via, (budget_s, attempt_s, node_ms) = terms
        key = self.key_bytes(key)
        size = len(key) if value is None else len(key) + len(value)
        token = b""
        if context is not None:
            token = self.token(key, context)
            size += len(token)
        number = self._next_id()
        started_at = monotonic()
        started_ms = int((started_at + self._clock.ahead_s) * 1000)
        return PendingPut(
            self._loop,
            ClientPut(
                number,
                key,
                value,
                kind,
                started_ms + node_ms,
                self._client,
                number,
                started_ms,
                0,
                token,
                replicas,
                mode,
                kind != _OVERWRITE,
            ),
            key,
            started_at,
            started_at + budget_s,
            started_at + attempt_s,
            via,
            size,
        )

    def restore(self, key: str, kept: KeptObject, context: str) -> PendingPut:
        """A put of what a backup had of a key, in the place of all that `context` has seen."""
        values = [value for _, _, value in kept.siblings]
        self.check_siblings(values)
        for value in filter(None, values):
            self.value_bytes(value)
        pending = self.put(key, b"", self.put_terms(context=context))
        content = encode_kept(kept)
        pending.request = msgspec.structs.replace(pending.request, kind=_RESTORE, value=content)
        pending.content_bytes += len(content)
        return pending

    def get_terms(
        self,
        r: int | None = None,
        mode: str | None = None,
        repair: str = "async",
        via: str | None = None,
        timeout_s: float | None = None,
        explain: bool = False,
        level: str | None = None,
        lists: bool = False,
    ) -> GetTerms:
        """The options of `Client.get`, for as many gets as they hold for. `lists`: they belong to a
        listing of many keys, and say when each version was written."""
        if repair not in _REPAIRS:
            raise InvalidRequestError(f"repair must be async or blocking, not {repair!r}")
        return (
            self.replicas("r", r, level),
            0 if mode is None else _number_of(QuorumMode, mode),
            _REPAIRS[repair],
            bool(explain),
            bool(lists),
            via,
            self._usual_get if timeout_s is None else self._time(timeout_s, False),
        )

    def get(self, key: str | bytes, terms: GetTerms) -> PendingGet:
        """A get. HOT PATH."""
        replicas, mode, repair, explain, lists, via, (budget_s, attempt_s, node_ms) = terms
        key = self.key_bytes(key)
        number = self._next_id()
        started_at = monotonic()
        deadline_ms = int((started_at + self._clock.ahead_s) * 1000) + node_ms
        return PendingGet(
            self._loop,
            ClientGet(number, key, deadline_ms, replicas, mode, repair, explain, lists),
            key,
            started_at,
            started_at + budget_s,
            started_at + attempt_s,
            via,
            len(key),
        )

    def page(
        self,
        place: Place,
        prefix: bytes,
        *,
        limit: int,
        r: int | None = None,
        keys_only: bool = True,
        conflicts_only: bool = False,
        partial: bool = False,
        via: str | None = None,
    ) -> PendingPage:
        """One page of a scan: at most `limit` keys, from a place on."""
        partition, key = place
        request = ClientScan(
            id=0,
            partition=partition,
            key=key,
            prefix=prefix,
            limit=limit,
            deadline_ms=int(self._clock.wall_s() * 1000) + self._usual_get[2],
            r=self.replicas("r", r),
            keys_only=bool(keys_only),
            conflicts_only=bool(conflicts_only),
            partial=partial,
        )
        return self.question(PendingPage, request, via)

    def question(
        self,
        kind: type[Question],
        request: ClientRequest,
        via: str | None,
        timeout_s: float | None = None,
    ) -> Question:
        """Anything else that a node is asked; it gets its number here."""
        request = msgspec.structs.replace(request, id=self._next_id())
        budget_s, attempt_s, _ = (
            self._usual_get if timeout_s is None else self._time(timeout_s, False)
        )
        now = monotonic()
        return kind(self._loop, request, b"", now, now + budget_s, now + attempt_s, via)

    def _time(self, timeout_s: float, writes: bool) -> _Time:
        budget_s = check_timeout(timeout_s) * (1 + GRACE_SHARE)
        attempt_s, node_s = plan_attempt(budget_s, writes=writes, skew_s=self._skew_s)
        return budget_s, attempt_s, int(node_s * 1000)

    def key_bytes(self, key: str | bytes) -> bytes:
        """The key as bytes. Raises `InvalidRequestError` or `TooLargeError`. HOT PATH."""
        if type(key) is not bytes:
            key = as_bytes(key, "key")
        if not (0 < len(key) <= self._key_bytes_max and key.isascii()):
            check_key(key, self._key_bytes_max)
        return key

    def value_bytes(self, value: str | bytes) -> bytes:
        """The value as bytes. Raises `InvalidRequestError` or `TooLargeError`."""
        if type(value) is not bytes:
            value = as_bytes(value, "value")
        if len(value) > self._value_bytes_max:
            raise TooLargeError(
                f"value is too large: {len(value)} bytes (the limit is {self._value_bytes_max})",
                hint="use a smaller value, or raise limits.value_bytes_max in the configuration",
            )
        return value

    def check_siblings(self, values: Sequence[bytes | None]) -> None:
        """Raises `TooLargeError` for more siblings than one key can have."""
        limits = self._limits
        if len(values) > limits.siblings_max:
            raise TooLargeError(
                f"the key would have {len(values)} siblings (the limit is {limits.siblings_max})"
            )
        size_bytes = sum(len(value) + SIBLING_BYTES for value in values if value is not None)
        if size_bytes > limits.record_bytes_max:
            raise TooLargeError(
                f"the key's siblings would total {size_bytes} bytes "
                f"(the limit is {limits.record_bytes_max})"
            )

    def replicas(self, letter: str, count: int | None, level: str | None = None) -> int:
        """R or W as a request has it, or the level that takes its place; 0: the cluster's.

        In a cluster of one data center every level means the cluster's. Raises
        `InvalidRequestError` for both at once, and unless 1 <= count <= N.
        """
        if level is not None:
            if count is not None:
                raise InvalidRequestError(f"level and {letter} cannot be used together")
            number = _number_of(Level, level)
            return number if self._has_centers else 0
        if count is None:
            return self._usual
        if count not in range(1, self._n + 1):
            self._loop.renew_map()  # N grows with the servers
            known = self._loop.router.map
            self._n = self._n if known is None else known.quorum.n
        if count not in range(1, self._n + 1):
            raise InvalidRequestError(
                f"{letter} must be between 1 and N={self._n}, not {count!r}",
                hint=f"use a quorum no larger than the replication factor ({self._n})",
            )
        return int(count)

    def token(self, key: bytes, context: str) -> bytes:
        """What travels of a context. Raises `InvalidRequestError` or `WrongContextError`."""
        if not isinstance(context, str):
            raise wrong_type(
                context, "context must be a string", "pass the `.context` of a get or put result"
            )
        token = token_from_text(context)
        decode_token(token, cluster_id=self._cluster_id, key=key)
        return token


def check_key(key: bytes, bytes_max: int) -> None:
    """Raises `InvalidRequestError` or `TooLargeError` for what cannot be a key."""
    try:
        key.decode("utf-8")
    except UnicodeDecodeError as error:
        raise InvalidRequestError(
            "key must be valid UTF-8",
            hint="encode binary keys, for example as hex or base64",
        ) from error
    if not key:
        raise InvalidRequestError("key must not be empty")
    if len(key) > bytes_max:
        raise TooLargeError(
            f"key is too long: {len(key)} bytes (the limit is {bytes_max})",
            hint="use a shorter key, or raise limits.key_bytes_max in the configuration",
        )


def check_timeout(timeout_s: float) -> float:
    """Raises `InvalidRequestError` unless the timeout is more than a millisecond and finite."""
    if not isinstance(timeout_s, float | Real):
        raise wrong_type(timeout_s, "timeout must be a number of seconds")
    if not 0.001 <= timeout_s <= 86_400:
        raise InvalidRequestError(
            f"timeout must be between 1 millisecond and 1 day, not {timeout_s} seconds"
        )
    return timeout_s


def _number_of(kind: type[QuorumMode] | type[Level], text: str) -> int:
    """A mode or a level as requests have it."""
    try:
        return int(kind.parse(text))
    except ConfigError as error:
        raise InvalidRequestError(error.message) from error


def wrong_type(given: object, rule: str, hint: str = "") -> InvalidRequestError:
    """The error for an argument that is not what the rule says."""
    return InvalidRequestError(f"{rule}, not {type(given).__name__}", hint=hint)


def as_bytes(given: object, what: str) -> bytes:
    """Text as UTF-8, or a copy of bytes that may change. Raises `InvalidRequestError` for all else:
    a node could not read it, nor the requests that share its frame."""
    if not isinstance(given, str):
        if isinstance(given, bytes | bytearray | memoryview):
            return bytes(given)
        raise wrong_type(given, f"{what} must be bytes or str")
    try:
        return given.encode("utf-8")
    except UnicodeEncodeError as error:
        raise InvalidRequestError(
            f"{what} must be valid Unicode text",
            hint="remove the unpaired surrogate; only values can hold arbitrary bytes",
        ) from error
