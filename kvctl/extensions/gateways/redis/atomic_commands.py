"""String commands that read and write a key atomically, and so require a linearizable key.

`SET NX` is one conditional write. The others use `read_modify_write`. Both are atomic with respect
to every client of the cluster, not only to those of this gateway.
"""

import re
from collections.abc import Callable
from decimal import Context, Decimal
from functools import partial
from typing import Final

from kvctl.extensions.gateways.redis.command_context import BlockCommand, KeyContext
from kvctl.extensions.gateways.redis.expiry_commands import (
    StringOptions,
    expiring,
    parse_string_options,
)
from kvctl.extensions.gateways.redis.key_batch import PERMANENT, Lifetime
from kvctl.extensions.gateways.redis.key_scheduler import Procedure
from kvctl.extensions.gateways.redis.read_modify_write import (
    ABSENT,
    Entry,
    entry_of,
    read_modify_write,
)
from kvctl.extensions.gateways.redis.resp_encoder import (
    STATUS_OK,
    UnsupportedError,
    Value,
    not_linearizable_error,
)
from kvctl.extensions.gateways.redis.resp_parser import parse_int
from kvctl.extensions.gateways.redis.session import ReplySlot
from kvctl_node.errors import ConditionFailedError, InvalidRequestError

Modify = Callable[[Entry], tuple[Entry | None, Value]]
"""Returns a key's new state, or None to leave the key unchanged, and the command's reply."""

NO_ATOMIC_UPDATE: Final = "a leaderless store cannot update several keys atomically"
_FLOAT: Final = re.compile(rb"[+-]?((\d+(\.\d*)?|\.\d+)(e[+-]?\d{1,9})?|inf(inity)?)", re.I)
_FLOAT_BYTES_MAX: Final = 5 * 1024 - 1
_FLOAT_MIN, _FLOAT_MAX = Decimal("3.6e-4951"), Decimal("1.189731495357231765e4932")
"""The magnitudes that a C `long double`, which Redis uses, can represent."""
_FLOAT_STEP: Final = Decimal("1e-17")
_FLOAT_CONTEXT: Final = Context(prec=_FLOAT_BYTES_MAX, traps=[])


def _require_linearizable(gateway: KeyContext, key: bytes, command: bytes) -> None:
    gateway.batch.check(key, None)
    if not gateway.is_linearizable(key):
        raise not_linearizable_error(f"{command.decode().upper()} is not supported on this key")


def update_atomically(
    gateway: KeyContext, reply: ReplySlot, arguments: list[bytes], modify: Modify
) -> None:
    """Apply `modify` atomically to the command's key."""
    command, key, *_ = arguments
    _require_linearizable(gateway, key, command)
    procedure = read_modify_write(
        gateway.batch, reply.session.r, reply.session.w, lambda result: modify(entry_of(result))
    )
    gateway.scheduler.run(key, procedure, reply.complete)


def _create(
    gateway: KeyContext,
    reply: ReplySlot,
    key: bytes,
    value: bytes,
    lifetime: Lifetime,
    to_reply: Callable[[bytes | None], Value],
) -> None:
    """Write `value` unless the key exists, and reply with `to_reply(existing value)`."""
    put = partial(
        gateway.batch.put, value=value, ttl_s=lifetime.ttl_s, expires_ms=lifetime.expires_ms
    )
    w = reply.session.w

    def steps() -> Procedure[Value]:
        try:
            yield partial(put, w=w, if_absent=True)
        except ConditionFailedError as error:
            return to_reply(error.value)
        return to_reply(None)

    gateway.scheduler.run(key, steps(), reply.complete)


def set_atomically(
    gateway: KeyContext, reply: ReplySlot, arguments: list[bytes], options: StringOptions
) -> None:
    """Handle SET with NX, XX, GET or KEEPTTL."""
    key, value, flags = arguments[1], arguments[2], options.flags
    lifetime = options.lifetime(gateway.now_ms())
    _require_linearizable(gateway, key, b" ".join([b"SET", *sorted(flags)]))

    def to_reply(old: bytes | None) -> Value:
        if b"GET" in flags:
            return old
        return None if (b"XX" if old is None else b"NX") in flags else STATUS_OK

    def modify(old: Entry) -> tuple[Entry | None, Value]:
        if old.value is None and b"XX" in flags:
            return None, None
        expires_ms = old.expires_ms if b"KEEPTTL" in flags else options.expires_ms(gateway.now_ms())
        return Entry(value, expires_ms), to_reply(old.value)

    if b"NX" in flags:
        _create(gateway, reply, key, value, lifetime, to_reply)
    else:
        update_atomically(gateway, reply, arguments, modify)


def _setnx(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    command, key, value = arguments
    _require_linearizable(gateway, key, command)
    _create(gateway, reply, key, value, PERMANENT, lambda old: int(old is None))


def _msetnx(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    if len(arguments) % 2 == 0:
        reply.set_error("wrong number of arguments for 'msetnx' command")
    elif len(set(arguments[1::2])) > 1:
        raise UnsupportedError(f"MSETNX is not supported on several keys: {NO_ATOMIC_UPDATE}")
    else:
        _setnx(gateway, reply, [arguments[0], *arguments[-2:]])


def _getset(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    update_atomically(gateway, reply, arguments, lambda old: (Entry(arguments[2]), old.value))


def _getdel(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    update_atomically(
        gateway, reply, arguments, lambda old: (None if old == ABSENT else ABSENT, old.value)
    )


def _getex(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    options = parse_string_options(b"GETEX", arguments[2:])

    def modify(old: Entry) -> tuple[Entry | None, Value]:
        if old.value is None or len(arguments) == 2:
            return None, old.value
        now_ms = gateway.now_ms()
        new = expiring(old.value, options.expires_ms(now_ms), now_ms)
        if new == old and new.expires_ms is None:  # PERSIST on a key that has no expiry
            return None, old.value
        # As in Redis, setting the same expiry again is a write, which WATCH notices.
        return new, old.value

    update_atomically(gateway, reply, arguments, modify)


def _append(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    def modify(old: Entry) -> tuple[Entry | None, Value]:
        value = (old.value or b"") + arguments[2]
        gateway.check_length(len(value))
        return Entry(value, old.expires_ms), len(value)

    update_atomically(gateway, reply, arguments, modify)


def _setrange(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    offset, patch = parse_int(arguments[2]), arguments[3]
    if offset < 0:
        raise InvalidRequestError("offset is out of range")

    def modify(old: Entry) -> tuple[Entry | None, Value]:
        value = old.value or b""
        if not patch:
            return None, len(value)
        gateway.check_length(offset + len(patch))
        value = value[:offset].ljust(offset, b"\0") + patch + value[offset + len(patch) :]
        return Entry(value, old.expires_ms), len(value)

    update_atomically(gateway, reply, arguments, modify)


def _incrbyfloat(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    _parse_float(arguments[2])  # Reject an invalid amount without a request.

    def modify(old: Entry) -> tuple[Entry | None, Value]:
        value = add_floats(b"0" if old.value is None else old.value, arguments[2])
        return Entry(value, old.expires_ms), value

    update_atomically(gateway, reply, arguments, modify)


def add_floats(first: bytes, second: bytes) -> bytes:
    """Return a sum as Redis formats it, with at most 17 decimals. Raises `InvalidRequestError`."""
    total = _FLOAT_CONTEXT.add(_parse_float(first), _parse_float(second))
    if not total.is_finite() or total.copy_abs() > _FLOAT_MAX:
        raise InvalidRequestError("increment would produce NaN or Infinity")
    text = f"{_FLOAT_CONTEXT.quantize(total, _FLOAT_STEP):zf}"
    return text.rstrip("0").removesuffix(".").encode()


def _parse_float(text: bytes) -> Decimal:
    if len(text) <= _FLOAT_BYTES_MAX and _FLOAT.fullmatch(text):
        number = Decimal(text.decode())
        if not number or number.is_infinite() or _FLOAT_MIN <= number.copy_abs() <= _FLOAT_MAX:
            return number
    raise InvalidRequestError("value is not a valid float")


ATOMIC_COMMANDS = {
    b"SETNX": BlockCommand(_setnx, 3, (1, 1, 1), writes=True),
    b"MSETNX": BlockCommand(_msetnx, -3, (1, -1, 2), writes=True),
    b"GETSET": BlockCommand(_getset, 3, (1, 1, 1), writes=True),
    b"GETDEL": BlockCommand(_getdel, 2, (1, 1, 1), writes=True),
    b"GETEX": BlockCommand(_getex, -2, (1, 1, 1), writes=True),
    b"APPEND": BlockCommand(_append, 3, (1, 1, 1), writes=True),
    b"SETRANGE": BlockCommand(_setrange, 4, (1, 1, 1), writes=True),
    b"INCRBYFLOAT": BlockCommand(_incrbyfloat, 3, (1, 1, 1), writes=True),
}
