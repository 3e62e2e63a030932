"""Commands that set or report a key's expiry, such as SET with EX, EXPIRE, PERSIST and TTL.

An expiry is an immutable part of a version. EXPIRE and PERSIST therefore read the key and write its
value again with the read's causal context, so a concurrent write becomes a sibling and is not lost.
Argument errors use the exact wording of Redis 7, and are detected in the same order.
"""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from kvctl.client.results import GetResult
from kvctl.gateway.command_context import GatewayContext, RedisCommand
from kvctl.gateway.key_scheduler import Outcome, Rewrite
from kvctl.gateway.session import ReplySlot
from kvctl_node.causality.expiry import EXPIRES_MS_MAX
from kvctl_node.errors import InvalidRequestError

NO_ATOMIC_UPDATE = "a leaderless store cannot read and write a key atomically"
_INTEGER: Final = re.compile(rb"0|-?[1-9][0-9]{0,18}")
_INT64_MIN: Final = -(1 << 63)
_INT64_MAX: Final = (1 << 63) - 1


class _TimeFormat(NamedTuple):
    """How a command expresses an expiry."""

    unit_ms: int
    is_relative: bool

    def origin_ms(self) -> int:
        """Return the Unix time from which the command counts."""
        return _now_ms() if self.is_relative else 0


_EX: Final = _TimeFormat(1000, is_relative=True)
_PX: Final = _TimeFormat(1, is_relative=True)
_EXAT: Final = _TimeFormat(1000, is_relative=False)
_PXAT: Final = _TimeFormat(1, is_relative=False)
_SET_FORMATS: Final = {b"EX": _EX, b"PX": _PX, b"EXAT": _EXAT, b"PXAT": _PXAT}
_ATOMIC_SET_OPTIONS: Final = (b"NX", b"XX", b"GET", b"KEEPTTL")

_CONDITIONS: Final[dict[bytes, Callable[[float, int], bool]]] = {
    b"NX": lambda current, _: current == math.inf,
    b"XX": lambda current, _: current != math.inf,
    b"GT": lambda current, new: new > current,
    b"LT": lambda current, new: new < current,
}
"""The options of EXPIRE, as tests of the current and new expiry. Infinity means no expiry."""


def _now_ms() -> int:
    return int(time.time() * 1000)


def _parse_time(command: bytes, text: bytes, form: _TimeFormat, *, positive: bool) -> int:
    """Convert a time argument to a Unix time in milliseconds.

    Raise `InvalidRequestError` if the argument is invalid.
    """
    if not _INTEGER.fullmatch(text) or not _INT64_MIN <= int(text) <= _INT64_MAX:
        raise InvalidRequestError("value is not an integer or out of range")
    amount_ms = int(text) * form.unit_ms
    expires_ms = form.origin_ms() + amount_ms
    if amount_ms < (1 if positive else _INT64_MIN) or expires_ms > EXPIRES_MS_MAX:
        raise InvalidRequestError(f"invalid expire time in '{command.decode().lower()}' command")
    return expires_ms


def parse_set_options(options: list[bytes]) -> int:
    """Parse the options of SET, which must not be empty, and return the expiry that they give.

    Raise `InvalidRequestError` if they are invalid.
    """
    form, text = None, b""
    words = iter(options)
    for word in words:
        name = word.upper()
        if name in _ATOMIC_SET_OPTIONS:
            raise InvalidRequestError(f"SET {name.decode()} is not supported: {NO_ATOMIC_UPDATE}")
        argument = next(words, None)
        if name not in _SET_FORMATS or argument is None or form not in (None, _SET_FORMATS[name]):
            raise InvalidRequestError("syntax error")
        form, text = _SET_FORMATS[name], argument
    assert form is not None
    return _parse_time(b"SET", text, form, positive=True)


def _setex(
    form: _TimeFormat, gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]
) -> None:
    command, key, text, value = arguments
    expires_ms = _parse_time(command, text, form, positive=True)
    gateway.scheduler.put(key, value, reply.session.w, reply.complete_put, expires_ms=expires_ms)


def _parse_conditions(options: list[bytes]) -> set[bytes]:
    """Return the options of EXPIRE in upper case, or raise `InvalidRequestError`."""
    for option in options:
        if option.upper() not in _CONDITIONS:
            label = option[:64].decode("ascii", "replace")
            raise InvalidRequestError(f"Unsupported option {label}")
    names = {option.upper() for option in options}
    if b"NX" in names and len(names) > 1:
        raise InvalidRequestError("NX and XX, GT or LT options at the same time are not compatible")
    if names >= {b"GT", b"LT"}:
        raise InvalidRequestError("GT and LT options at the same time are not compatible")
    return names


def _expire(
    form: _TimeFormat, gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]
) -> None:
    """Handle EXPIRE and its variants. As in Redis, a time in the past deletes the key."""
    command, key, text, *options = arguments
    conditions = _parse_conditions(options)
    expires_ms = _parse_time(command, text, form, positive=False)

    def change(value: bytes, current_ms: int | None) -> Rewrite | None:
        if not all(_CONDITIONS[name](current_ms or math.inf, expires_ms) for name in conditions):
            return None
        return Rewrite(value, expires_ms) if expires_ms > _now_ms() else Rewrite(None, None)

    _change_expiry(gateway, reply, key, change)


def _persist(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    def change(value: bytes, current_ms: int | None) -> Rewrite | None:
        return None if current_ms is None else Rewrite(value, None)

    _change_expiry(gateway, reply, arguments[1], change)


def _change_expiry(
    gateway: GatewayContext,
    reply: ReplySlot,
    key: bytes,
    change: Callable[[bytes, int | None], Rewrite | None],
) -> None:
    """Rewrite a key with the result of `change(value, expires_ms)`.

    `change` is called only if the key has exactly one value. The reply is 1 if the key was written.
    """

    def decide(result: GetResult) -> Rewrite | None:
        versions = result.siblings
        if len(versions) != 1 or versions[0].value is None:
            return None
        return change(versions[0].value, versions[0].expires_ms)

    def on_outcome(outcome: Outcome) -> None:
        if not reply.fail_on_error([outcome], allow_siblings=False):
            reply.set_value(int(outcome is None))

    gateway.scheduler.update(key, reply.session.r, reply.session.w, decide, on_outcome)


def _ttl(
    form: _TimeFormat, gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]
) -> None:
    """Handle TTL and its variants. A key with siblings exists until its last value expires."""

    def on_outcome(outcome: Outcome) -> None:
        if reply.fail_on_error([outcome], allow_siblings=True):
            return
        assert isinstance(outcome, GetResult)
        times = [version.expires_ms for version in outcome.siblings if not version.deleted]
        if not times:
            reply.set_value(-2)
        elif None in times:
            reply.set_value(-1)
        else:
            amount_ms = max(0, max(filter(None, times)) - form.origin_ms())
            reply.set_value((amount_ms + form.unit_ms // 2) // form.unit_ms)

    gateway.scheduler.get(arguments[1], reply.session.r, on_outcome)


EXPIRY_COMMANDS = {
    b"SETEX": RedisCommand(partial(_setex, _EX), 4, (1, 1, 1), writes=True),
    b"PSETEX": RedisCommand(partial(_setex, _PX), 4, (1, 1, 1), writes=True),
    b"EXPIRE": RedisCommand(partial(_expire, _EX), -3, (1, 1, 1), writes=True),
    b"PEXPIRE": RedisCommand(partial(_expire, _PX), -3, (1, 1, 1), writes=True),
    b"EXPIREAT": RedisCommand(partial(_expire, _EXAT), -3, (1, 1, 1), writes=True),
    b"PEXPIREAT": RedisCommand(partial(_expire, _PXAT), -3, (1, 1, 1), writes=True),
    b"PERSIST": RedisCommand(_persist, 2, (1, 1, 1), writes=True),
    b"TTL": RedisCommand(partial(_ttl, _EX), 2, (1, 1, 1)),
    b"PTTL": RedisCommand(partial(_ttl, _PX), 2, (1, 1, 1)),
    b"EXPIRETIME": RedisCommand(partial(_ttl, _EXAT), 2, (1, 1, 1)),
    b"PEXPIRETIME": RedisCommand(partial(_ttl, _PXAT), 2, (1, 1, 1)),
}
