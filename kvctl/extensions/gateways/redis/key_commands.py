"""Commands that read or write one key, such as GET, SET and the KV commands for siblings."""

from collections.abc import Callable
from functools import partial

from kvctl.client.results import GetResult, Version
from kvctl.extensions.gateways.redis.atomic_commands import set_atomically
from kvctl.extensions.gateways.redis.command_context import (
    BlockCommand,
    GatewayContext,
    KeyContext,
    RedisCommand,
)
from kvctl.extensions.gateways.redis.expiry_commands import parse_string_options
from kvctl.extensions.gateways.redis.key_batch import PERMANENT, KeyState
from kvctl.extensions.gateways.redis.key_scheduler import Procedure, Step
from kvctl.extensions.gateways.redis.read_modify_write import (
    Entry,
    expiry_of,
    read_step,
    string_of,
    write_step,
)
from kvctl.extensions.gateways.redis.resp_encoder import OK, STATUS_OK, Members, Status, Value
from kvctl.extensions.gateways.redis.resp_parser import parse_int, parse_uint
from kvctl.extensions.gateways.redis.session import ReplySlot
from kvctl.text.dots import format_dot

# ------------------------------------------------------------------ sibling commands
#
# Extensions to Redis for siblings, causal contexts and per-connection quorums:
#
#     KV.SIBLINGS key                list the write ID and value of each sibling
#     KV.CONTEXT key                 return a causal context token and the values it covers
#     KV.RESOLVE key value [token]   overwrite the versions that the token covers (default: all)
#     KV.QUORUM [r w]                get or set the connection's R and W (0: cluster default)


def _content(version: Version) -> Value:
    return version.value if version.elements is None else Members(version.elements)


def _read_versions(
    gateway: GatewayContext,
    reply: ReplySlot,
    key: bytes,
    get: Step,
    to_value: Callable[[GetResult], Value],
) -> None:
    """Reply with `to_value(result)`, which needs more of the cluster's result than `KeyState`."""

    def steps() -> Procedure[Value]:
        return to_value((yield get))

    gateway.scheduler.run(key, steps(), reply.complete)


def _siblings(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    def to_value(result: GetResult) -> Value:
        return [[format_dot(sibling.dot), _content(sibling)] for sibling in result.siblings]

    get = partial(gateway.batch.get, r=reply.session.r)
    _read_versions(gateway, reply, arguments[1], get, to_value)


def _context(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    def to_value(result: GetResult) -> Value:
        return [result.context, list(map(_content, result.siblings))]

    get = read_step(gateway.batch, reply.session.r)
    _read_versions(gateway, reply, arguments[1], get, to_value)


def _resolve(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    _, key, value, *token = arguments
    if len(token) > 1:
        reply.set_error("syntax error: expected KV.RESOLVE key value [token from KV.CONTEXT]")
        return
    context = token[0].decode("ascii", "replace") if token else None
    gateway.batch.check(key, value, context=context)

    def steps() -> Procedure[Value]:
        current = yield read_step(gateway.batch, reply.session.r)
        yield write_step(gateway.batch, Entry(value, expiry_of(current)), reply.session.w, context)
        return STATUS_OK

    gateway.scheduler.run(key, steps(), reply.complete)


def _quorum(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    session = reply.session
    defaults = gateway.config.quorum
    if len(arguments) == 1:
        reply.set_value(
            {"n": defaults.n, "r": session.r or defaults.r, "w": session.w or defaults.w}
        )
        return
    numbers = [parse_uint(argument) for argument in arguments[1:]]
    if len(numbers) != 2 or not all(0 <= number <= defaults.n for number in numbers):
        reply.set_error(
            f"KV.QUORUM requires R and W, each from 1 to {defaults.n}, or 0 for the cluster default"
        )
        return
    session.r, session.w = (number or None for number in numbers)
    reply.data = OK


SIBLING_COMMANDS = {
    b"KV.SIBLINGS": RedisCommand(_siblings, 2, (1, 1, 1)),
    b"KV.CONTEXT": RedisCommand(_context, 2, (1, 1, 1)),
    b"KV.RESOLVE": RedisCommand(_resolve, -3, (1, 1, 1), writes=True),
    b"KV.QUORUM": RedisCommand(_quorum, -1),
}


def redis_type(result: KeyState) -> str:
    """Return the name that TYPE reports. A counter, or a mix of types, is a string."""
    if not result.found:
        return "none"
    return "set" if result.type == "set" else "string"


def _get(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    gateway.scheduler.get(arguments[1], reply.session.r, reply.complete_get)


def _set(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    lifetime = PERMANENT
    if len(arguments) > 3:
        options = parse_string_options(b"SET", arguments[3:])
        if options.flags:
            set_atomically(gateway, reply, arguments, options)
            return
        lifetime = options.lifetime(gateway.now_ms())
    gateway.scheduler.put(
        arguments[1], arguments[2], reply.session.w, reply.complete_put, lifetime=lifetime
    )


def _strlen(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    gateway.read_key(reply, arguments[1], lambda result: len(string_of(result) or b""))


def _getrange(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    first, last = parse_int(arguments[2]), parse_int(arguments[3])

    def slice_value(result: KeyState) -> bytes:
        """Slice the value inclusively. Negative offsets count from the end and are clamped to 0."""
        value = string_of(result) or b""
        size = len(value)
        begin, end = (max(0, offset + size) if offset < 0 else offset for offset in (first, last))
        is_empty = begin > end or (first < 0 and last < 0 and first > last)
        return b"" if is_empty else value[begin : end + 1]

    gateway.read_key(reply, arguments[1], slice_value)


def _type(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    gateway.read_key(reply, arguments[1], lambda result: Status(redis_type(result)))


KEY_COMMANDS = {
    b"GET": BlockCommand(_get, 2, (1, 1, 1)),
    b"SET": BlockCommand(_set, -3, (1, 1, 1), writes=True),
    b"STRLEN": BlockCommand(_strlen, 2, (1, 1, 1)),
    b"GETRANGE": BlockCommand(_getrange, 4, (1, 1, 1)),
    b"SUBSTR": BlockCommand(_getrange, 4, (1, 1, 1)),
    b"TYPE": BlockCommand(_type, 2, (1, 1, 1)),
}
