"""Commands that set or report a key's expiry, such as SET with EX, EXPIRE, PERSIST and TTL.

An expiry is an immutable part of a version. EXPIRE and PERSIST therefore write the key's value
again with `read_modify_write`. They cannot do that for a counter or a set, which consists of the
versions of several nodes.

A TTL counts from the cluster time. A command that reads its key first converts the TTL after that
read, which reports the time. Any other command leaves the conversion to the client.

Argument errors use the exact wording of Redis 7, and are detected in the same order.
"""

import math
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from kvctl.extensions.gateways.redis.command_context import BlockCommand, KeyContext
from kvctl.extensions.gateways.redis.key_batch import PERMANENT, KeyState, Lifetime
from kvctl.extensions.gateways.redis.read_modify_write import (
    ABSENT,
    Entry,
    expiry_of,
    read_modify_write,
    single_type,
)
from kvctl.extensions.gateways.redis.resp_encoder import label, not_linearizable_error
from kvctl.extensions.gateways.redis.resp_parser import parse_int
from kvctl.extensions.gateways.redis.session import ReplySlot
from kvctl_node.causality.crdt import INTEGER_MIN
from kvctl_node.causality.expiry import EXPIRES_MS_MAX
from kvctl_node.errors import InvalidRequestError


class _TimeFormat(NamedTuple):
    """How a command expresses an expiry."""

    unit_ms: int
    is_relative: bool

    def origin_ms(self, now_ms: int) -> int:
        """Return the Unix time from which the command counts."""
        return now_ms if self.is_relative else 0


_EX: Final = _TimeFormat(1000, is_relative=True)
_PX: Final = _TimeFormat(1, is_relative=True)
_EXAT: Final = _TimeFormat(1000, is_relative=False)
_PXAT: Final = _TimeFormat(1, is_relative=False)
_SET_FORMATS: Final = {b"EX": _EX, b"PX": _PX, b"EXAT": _EXAT, b"PXAT": _PXAT}
_FLAGS: Final = {b"SET": (b"NX", b"XX", b"GET", b"KEEPTTL"), b"GETEX": (b"PERSIST",)}
"""The options without an argument, by command."""

_CONDITIONS: Final[dict[bytes, Callable[[float, int], bool]]] = {
    b"NX": lambda current, _: current == math.inf,
    b"XX": lambda current, _: current != math.inf,
    b"GT": lambda current, new: new > current,
    b"LT": lambda current, new: new < current,
}
"""The options of EXPIRE, as tests of the current and new expiry. Infinity means no expiry."""


def _parse_time(
    command: bytes, text: bytes, form: _TimeFormat, now_ms: int, *, positive: bool
) -> int:
    """Convert a time argument to a Unix time in milliseconds.

    Raise `InvalidRequestError` if the argument is invalid.
    """
    amount_ms = parse_int(text) * form.unit_ms
    expires_ms = form.origin_ms(now_ms) + amount_ms
    if amount_ms < (1 if positive else INTEGER_MIN) or expires_ms > EXPIRES_MS_MAX:
        raise InvalidRequestError(f"invalid expire time in '{command.decode().lower()}' command")
    return expires_ms


def _parse_lifetime(command: bytes, text: bytes, form: _TimeFormat, now_ms: int) -> Lifetime:
    """Convert the time argument of a put. Raise `InvalidRequestError` if it is invalid."""
    expires_ms = _parse_time(command, text, form, now_ms, positive=True)
    if form.is_relative:
        return Lifetime(ttl_s=(expires_ms - now_ms) / 1000)
    return Lifetime(expires_ms=expires_ms)


class StringOptions(NamedTuple):
    """The options of SET or GETEX."""

    command: bytes
    flags: set[bytes]
    """The options without an argument, in upper case."""
    form: _TimeFormat | None
    time_text: bytes

    def expires_ms(self, now_ms: int) -> int | None:
        """Return the expiry, if one was given. Raise `InvalidRequestError` if it is invalid."""
        if self.form is None:
            return None
        return _parse_time(self.command, self.time_text, self.form, now_ms, positive=True)

    def lifetime(self, now_ms: int) -> Lifetime:
        """Like `expires_ms`, for a put that follows no read."""
        if self.form is None:
            return PERMANENT
        return _parse_lifetime(self.command, self.time_text, self.form, now_ms)


def parse_string_options(command: bytes, options: list[bytes]) -> StringOptions:
    """Parse the options of SET or GETEX. Raise `InvalidRequestError` if they are invalid."""
    flags, form, text = set(), None, b""
    words = iter(options)
    for word in words:
        name = word.upper()
        if name in _FLAGS[command]:
            flags.add(name)
            continue
        argument = next(words, None)
        if name not in _SET_FORMATS or argument is None or form not in (None, _SET_FORMATS[name]):
            raise InvalidRequestError("syntax error")
        form, text = _SET_FORMATS[name], argument
    if flags >= {b"NX", b"XX"} or (form is not None and flags & {b"KEEPTTL", b"PERSIST"}):
        raise InvalidRequestError("syntax error")
    return StringOptions(command, flags, form, text)


def expiring(value: bytes, expires_ms: int | None, now_ms: int) -> Entry:
    """Return a key's state after a change of its expiry. A time in the past deletes the key."""
    return Entry(value, expires_ms) if expires_ms is None or expires_ms > now_ms else ABSENT


def _setex(
    form: _TimeFormat, gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]
) -> None:
    command, key, text, value = arguments
    lifetime = _parse_lifetime(command, text, form, gateway.now_ms())
    gateway.scheduler.put(key, value, reply.session.w, reply.complete_put, lifetime=lifetime)


def _parse_conditions(options: list[bytes]) -> set[bytes]:
    """Return the options of EXPIRE in upper case, or raise `InvalidRequestError`."""
    for option in options:
        if option.upper() not in _CONDITIONS:
            raise InvalidRequestError(f"Unsupported option {label(option)}")
    names = {option.upper() for option in options}
    if b"NX" in names and len(names) > 1:
        raise InvalidRequestError("NX and XX, GT or LT options at the same time are not compatible")
    if names >= {b"GT", b"LT"}:
        raise InvalidRequestError("GT and LT options at the same time are not compatible")
    return names


def _expire(
    form: _TimeFormat, gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]
) -> None:
    """Handle EXPIRE and its variants."""
    command, _, text, *options = arguments
    conditions = _parse_conditions(options)

    def new_expiry() -> int:
        return _parse_time(command, text, form, gateway.now_ms(), positive=False)

    def applies(current_ms: int | None, new_ms: int) -> bool:
        return all(_CONDITIONS[name](current_ms or math.inf, new_ms) for name in conditions)

    new_expiry()  # Reject an invalid time before the read.
    _change_expiry(gateway, reply, arguments, new_expiry, applies)


def _persist(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    _change_expiry(gateway, reply, arguments, lambda: None, lambda old_ms, _: old_ms is not None)


def _change_expiry[Time: int | None](
    gateway: KeyContext,
    reply: ReplySlot,
    arguments: list[bytes],
    new_expiry: Callable[[], Time],
    applies: Callable[[int | None, Time], bool],
) -> None:
    """Set a key's expiry and reply with 1, provided that `applies(current, new)` is true."""
    command, key, *_ = arguments

    def modify(result: KeyState) -> tuple[Entry | None, int]:
        kind, expires_ms = single_type(result), new_expiry()
        if kind is None or not applies(result.siblings[0].expires_ms, expires_ms):
            return None, 0
        if kind != "value":
            raise not_linearizable_error(f"{command.decode().upper()} is not supported on a {kind}")
        return expiring(result.value or b"", expires_ms, gateway.now_ms()), 1

    procedure = read_modify_write(gateway.batch, reply.session.r, reply.session.w, modify)
    gateway.scheduler.run(key, procedure, reply.complete)


def _ttl(form: _TimeFormat, gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Handle TTL and its variants. A key with siblings exists until its last value expires."""

    def to_value(result: KeyState) -> int:
        if (expires_ms := expiry_of(result)) is None:
            return -1 if result.found else -2
        amount_ms = max(0, expires_ms - form.origin_ms(gateway.now_ms()))
        return (amount_ms + form.unit_ms // 2) // form.unit_ms

    gateway.read_key(reply, arguments[1], to_value)


EXPIRY_COMMANDS = {
    b"SETEX": BlockCommand(partial(_setex, _EX), 4, (1, 1, 1), writes=True),
    b"PSETEX": BlockCommand(partial(_setex, _PX), 4, (1, 1, 1), writes=True),
    b"EXPIRE": BlockCommand(partial(_expire, _EX), -3, (1, 1, 1), writes=True),
    b"PEXPIRE": BlockCommand(partial(_expire, _PX), -3, (1, 1, 1), writes=True),
    b"EXPIREAT": BlockCommand(partial(_expire, _EXAT), -3, (1, 1, 1), writes=True),
    b"PEXPIREAT": BlockCommand(partial(_expire, _PXAT), -3, (1, 1, 1), writes=True),
    b"PERSIST": BlockCommand(_persist, 2, (1, 1, 1), writes=True),
    b"TTL": BlockCommand(partial(_ttl, _EX), 2, (1, 1, 1)),
    b"PTTL": BlockCommand(partial(_ttl, _PX), 2, (1, 1, 1)),
    b"EXPIRETIME": BlockCommand(partial(_ttl, _EXAT), 2, (1, 1, 1)),
    b"PEXPIRETIME": BlockCommand(partial(_ttl, _PXAT), 2, (1, 1, 1)),
}
