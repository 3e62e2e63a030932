"""Validation and backpressure for incoming requests.

These checks run before any work is done, so their failures are definite: nothing was stored.
"""

from msgspec.structs import replace

from kvctl_node.causality.backup_restore import restored_bytes_max
from kvctl_node.causality.crdt import INTEGER_MAX, INTEGER_MIN
from kvctl_node.causality.expiry import EXPIRES_MS_MAX
from kvctl_node.config import QuorumMode
from kvctl_node.config.data_centers import ConsistencyLevel, majority
from kvctl_node.config.fixed_settings import KEY_SIZE_HINT, VALUE_SIZE_HINT
from kvctl_node.coordinator.base import CoordinatingNode
from kvctl_node.coordinator.in_flight import RequestsInFlight
from kvctl_node.errors import LINEARIZABLE_HINT, NOT_LINEARIZABLE, FailureKind
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import (
    ClientConditionalPut,
    ClientGet,
    ClientPut,
    ClientScan,
    ClientUpdate,
    Failed,
    FailureCause,
    PutKind,
    RepairMode,
    UpdateOperation,
)

AnyRequest = ClientPut | ClientGet | ClientScan


class RequestValidator:
    """The checks for overload, size limits, clock skew and quorum options."""

    def __init__(self, here: CoordinatingNode, in_flight: RequestsInFlight) -> None:
        self._here = here
        self._linearizable = here.ring.linearizable
        self._in_flight = in_flight
        self._min_quorum = int(min(ConsistencyLevel)) if here.ring.dc_by_node else 0
        """The lowest valid R or W. Negative values are levels and need multiple data centers."""

    def validate(self, request: AnyRequest, now: Instant) -> Failed | None:
        """Return the failure with which to reject `request`, or None to admit it. HOT PATH."""
        here, limits = self._here, self._here.limits
        if self._in_flight.unanswered >= self._in_flight.backpressure_limit:
            return self._overloaded(request)
        # `isinstance` is several times slower on a struct.
        if type(request) is not ClientGet and type(request) is not ClientScan:
            letter, requested = "W", request.w
            if request.kind not in _PUT_KINDS and type(request) is not ClientUpdate:
                return _invalid(request, f"unknown put kind {request.kind}")
            # A restore carries all versions of a key, so it has a limit of its own.
            is_record = request.kind == _RESTORE
            bytes_max = restored_bytes_max(limits) if is_record else limits.value_bytes_max
            if request.value is not None and len(request.value) > bytes_max:
                return _too_large(request, "value", len(request.value), bytes_max)
            if request.started_ms - now.wall_ms > here.timing.clock_skew_ms:
                return _client_clock_ahead(request, now)
            if type(request) is not ClientPut and (failed := self._check_extensions(request, now)):
                return failed
        else:
            letter, requested = "R", request.r
            if type(request) is ClientGet and request.repair not in _REPAIR_MODES:
                return _invalid(request, f"unknown read repair mode {request.repair}")
        if now.wall_ms > request.deadline_ms:
            return deadline_exceeded(request, now)
        if type(request) is not ClientScan and not (
            0 < len(request.key) <= limits.key_bytes_max and request.mode in _MODES
        ):
            return _invalid_key_or_mode(request, limits.key_bytes_max)
        n = here.quorum.n
        if not self._min_quorum <= requested <= n:
            message = f"{letter} must be between 1 and N={n}, not {requested}"
            return Failed(request.id, FailureKind.INVALID, message, n=n)
        if self._linearizable and type(request) is not ClientScan:
            return self._check_linearizable(request, letter, requested)
        return None

    def _overloaded(self, request: AnyRequest) -> Failed:
        """Return the failure for a request that exceeds the in-flight limit.

        A request for a linearizable key must not fail over, because a second proposer would
        interrupt the writes that this node has admitted.
        """
        busy = not isinstance(request, ClientScan) and request.key.startswith(self._linearizable)
        name, in_flight = self._here.name, self._in_flight.unanswered
        return Failed(
            request.id,
            FailureKind.OVERLOADED,
            f"{name} is overloaded: {in_flight} requests are already in flight",
            "reduce the request rate" if busy else "reduce the request rate, or try another node",
            busy=busy,
            cause=FailureCause.TOO_MANY_REQUESTS,
        )

    def _check_linearizable(
        self, request: ClientPut | ClientGet, letter: str, requested: int
    ) -> Failed | None:
        """Reject the quorum options that a linearizable key cannot honor."""
        if not request.key.startswith(self._linearizable):
            return None
        n = self._here.quorum.n
        if request.mode == QuorumMode.SLOPPY:
            option = "a sloppy quorum"
        elif 0 < requested < majority(n):
            option = f"{letter}={requested}"
        elif requested < 0 and requested != ConsistencyLevel.QUORUM:
            option = f"consistency level {ConsistencyLevel(requested).name.lower()}"
        else:
            return None
        return Failed(
            request.id,
            FailureKind.INVALID,
            f"cannot use {option} on a linearizable key, which always needs a majority of its {n} "
            "primary replicas",
            "omit the option",
        )

    def _check_extensions(self, request: ClientPut, now: Instant) -> Failed | None:
        """Check the condition, the data type and the expiry of a put that may have them."""
        if isinstance(request, ClientUpdate) and (failed := self._check_update(request)):
            return failed
        if isinstance(request, ClientConditionalPut):
            if not request.key.startswith(self._linearizable):
                return Failed(request.id, FailureKind.INVALID, NOT_LINEARIZABLE, LINEARIZABLE_HINT)
            if (request.if_revision or 0) < 0:
                return _invalid(request, f"a revision cannot be negative: {request.if_revision}")
        if request.expires_ms is None:
            return None
        if request.value is None:
            return _invalid(request, "a delete cannot have an expiry")
        if not 0 < request.expires_ms <= EXPIRES_MS_MAX:
            return _invalid(
                request,
                f"the expiry must be between 1 and {EXPIRES_MS_MAX}, not {request.expires_ms}",
            )
        is_old = now.wall_ms - request.started_ms > self._here.timing.clock_skew_ms
        if request.checks_ttl and is_old and now.wall_ms <= request.deadline_ms:
            return _stale_ttl(request, now)
        return None

    def _check_update(self, request: ClientUpdate) -> Failed | None:
        if request.kind != PutKind.UPDATE or request.value != b"":
            return _invalid(request, "an update must have kind 4 and an empty value")
        if request.operation == UpdateOperation.INCREMENT:
            is_valid = INTEGER_MIN <= request.by <= INTEGER_MAX
            return None if is_valid else _invalid(request, f"{request.by} does not fit in 64 bits")
        if request.operation not in (UpdateOperation.ADD, UpdateOperation.REMOVE):
            return _invalid(request, f"unknown update operation {request.operation}")
        return None if request.elements else _invalid(request, "no elements were given")


def _invalid(request: AnyRequest, message: str) -> Failed:
    return Failed(request.id, FailureKind.INVALID, message)


def deadline_exceeded(request: AnyRequest, now: Instant) -> Failed:
    """Return the failure for a request that arrived after its deadline.

    The client has stopped waiting and may have retried, so applying the request could undo newer
    writes.
    """
    late_ms = now.wall_ms - request.deadline_ms
    return Failed(
        request.id,
        FailureKind.UNAVAILABLE,
        f"the request arrived {late_ms} ms after its deadline and was not executed",
        "retry; the node may have stalled, or the client and node clocks may differ",
        now.wall_ms,
        cause=FailureCause.DEADLINE_EXCEEDED,
    )


def expired_in_transit(failed: Failed, forwarder: str, target: str) -> Failed:
    """Reword `deadline_exceeded` for a request that was still valid when it was forwarded."""
    return replace(
        failed,
        message=f"{forwarder} forwarded the request to {target}, but {failed.message}",
        hint=f"retry, or run `kvctl status` to check whether {forwarder} or {target} is late",
    )


def record_too_large(request: ClientGet, size_bytes: int) -> Failed:
    """Return the failure for a get whose record exceeds its `bytes_max`."""
    message = f"the record is too large: {size_bytes} bytes (the read accepts {request.bytes_max})"
    return Failed(request.id, FailureKind.TOO_LARGE, message, size_bytes=size_bytes)


def _client_clock_ahead(request: ClientPut, now: Instant) -> Failed:
    """Return the failure for a put whose client clock is too far ahead.

    Such a put could be applied long after the client has given up on it.
    """
    ahead_ms = request.started_ms - now.wall_ms
    return Failed(
        request.id,
        FailureKind.UNAVAILABLE,
        f"the client's clock is {ahead_ms} ms ahead of the cluster's; the request was not executed",
        "correct the clock on the client machine",
        now.wall_ms,
        cause=FailureCause.CLOCK_SKEW,
    )


def _stale_ttl(request: ClientPut, now: Instant) -> Failed:
    """Return the failure for a put whose TTL began too long ago.

    Either the client's clock is behind or the put was delayed, and only the client can tell which.
    """
    return Failed(
        request.id,
        FailureKind.UNAVAILABLE,
        f"the TTL began {now.wall_ms - request.started_ms} ms ago in cluster time",
        "retry the request",
        now.wall_ms,
        cause=FailureCause.STALE_TTL,
    )


def _invalid_key_or_mode(request: ClientPut | ClientGet, bytes_max: int) -> Failed:
    if not request.key:
        return _invalid(request, "the key must not be empty")
    if len(request.key) > bytes_max:
        return _too_large(request, "key", len(request.key), bytes_max)
    return _invalid(request, f"unknown quorum mode {request.mode}")


def _too_large(
    request: ClientPut | ClientGet, field: str, size_bytes: int, bytes_max: int
) -> Failed:
    hints = {"key": KEY_SIZE_HINT, "value": VALUE_SIZE_HINT}
    return Failed(
        request.id,
        FailureKind.TOO_LARGE,
        f"the {field} is too large: {size_bytes} bytes (the limit is {bytes_max})",
        hints[field],
    )


_RESTORE = int(PutKind.RESTORE)
_PUT_KINDS = frozenset(int(kind) for kind in PutKind if kind is not PutKind.UPDATE)
_REPAIR_MODES = frozenset(int(mode) for mode in RepairMode)
_MODES = frozenset(int(mode) for mode in QuorumMode)
