"""Commands for counters and sets: the INCR and DECR families, SADD, SREM and the reads of a set.

A node applies each update, so none needs a read. On a linearizable key, an increment adds to the
integer that the key holds. On any other key, it updates a convergent counter.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from kvctl.extensions.gateways.redis.command_context import (
    BlockCommand,
    GatewayContext,
    KeyContext,
    RedisCommand,
)
from kvctl.extensions.gateways.redis.key_batch import Incremented, KeyState, OnDone
from kvctl.extensions.gateways.redis.key_scheduler import Procedure, Step
from kvctl.extensions.gateways.redis.read_modify_write import read_step, single_type, string_of
from kvctl.extensions.gateways.redis.resp_encoder import (
    Members,
    UnsupportedError,
    Value,
    not_linearizable_error,
    wrong_type_error,
)
from kvctl.extensions.gateways.redis.resp_parser import NOT_AN_INTEGER, parse_int
from kvctl.extensions.gateways.redis.scan_commands import parse_cursor, parse_scan_options
from kvctl.extensions.gateways.redis.session import ReplySlot
from kvctl_node.causality.crdt import INTEGER_MAX
from kvctl_node.errors import IntegerOverflowError, InvalidRequestError, StoreError, WrongTypeError

_COALESCED_AMOUNT_MAX: Final = 1 << 31
"""Larger increments are sent alone, so that the sum of a group always fits 64 bits."""


class _Increments:
    """Adjacent increments of one key that share a request, so that a hot key does not time out.

    The amounts have the same sign. If their sum does not overflow, no partial sum does, and each
    command's reply can be derived from the final total.
    """

    def __init__(self, gateway: KeyContext, key: bytes, kind: _Kind) -> None:
        self.kind = kind
        self.commands: list[tuple[int, ReplySlot]] = []
        """The amount and reply slot of each command that has not completed."""
        self._gateway, self._key = gateway, key
        self._count: int | None = None
        """The number of commands per request, or None for all of them."""

    def steps(self) -> Procedure[None]:
        """Apply the commands. An error that this raises is the outcome of all remaining ones."""
        while self.commands:
            try:
                result: Incremented = yield self._send
            except WrongTypeError as error:
                if self._gateway.is_linearizable(self._key):
                    raise InvalidRequestError(NOT_AN_INTEGER) from error
                # A set and siblings have their own errors.
                string_of((yield read_step(self._gateway.batch, self.kind.r)))
                problem = f"{self.kind.command.decode()} is not supported on a plain value"
                raise not_linearizable_error(problem) from error
            except IntegerOverflowError:
                if self._count == 1 or len(self.commands) == 1:
                    self.commands.pop(0)[1].set_error("increment or decrement would overflow")
                self._count = 1
            else:
                total = result.total
                for amount, reply in reversed(self.commands[: self._count]):
                    reply.set_value(total)
                    total -= amount
                del self.commands[: self._count]

    def finish(self, error: StoreError | None) -> None:
        """Fail the commands that `steps` did not complete."""
        for _, reply in self.commands:
            reply.complete(error)

    def _send(self, key: bytes, timeout_s: float | None, on_done: OnDone[Incremented]) -> None:
        by = sum(amount for amount, _ in self.commands[: self._count])
        self._gateway.batch.increment(key, by, w=self.kind.w, timeout_s=timeout_s, on_done=on_done)


class _Kind(NamedTuple):
    """The properties that increments must have in common to share a request."""

    command: bytes
    is_negative: bool
    r: int | None
    w: int | None


def _increment(sign: int, gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Handle INCR and INCRBY if `sign` is 1, or DECR and DECRBY if it is -1."""
    command, key, *rest = arguments
    amount = sign * (parse_int(rest[0]) if rest else 1)
    if amount > INTEGER_MAX:
        raise InvalidRequestError("decrement would overflow")
    kind = _Kind(command.upper(), amount < 0, reply.session.r, reply.session.w)
    is_small, last = abs(amount) <= _COALESCED_AMOUNT_MAX, gateway.scheduler.last_tag(key)
    if is_small and isinstance(last, _Increments) and last.kind == kind:
        last.commands.append((amount, reply))
        return
    group = _Increments(gateway, key, kind)
    group.commands.append((amount, reply))
    gateway.scheduler.run(key, group.steps(), group.finish, tag=group if is_small else None)


def _sadd(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    _update_set(gateway, reply, arguments, gateway.batch.set_add)


def _srem(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    _update_set(gateway, reply, arguments, gateway.batch.set_remove)


def _update_set(
    gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes], submit: Step
) -> None:
    command, key, *elements = arguments
    if gateway.is_linearizable(key):
        raise UnsupportedError(
            f"{command.decode().upper()} is not supported on this key: a linearizable key cannot "
            "hold a set; use a key outside the --linearizable prefixes"
        )
    w = reply.session.w

    def steps() -> Procedure[Value]:
        try:
            result = yield lambda key, **options: submit(key, *elements, w=w, **options)
        except WrongTypeError as error:
            raise wrong_type_error() from error
        return int(result.changed)

    gateway.scheduler.run(key, steps(), reply.complete)


def _read_set(
    gateway: KeyContext, reply: ReplySlot, key: bytes, to_value: Callable[[Members], Value]
) -> None:
    """Reply with `to_value(elements)`. A key that does not exist is an empty set."""

    def on_result(result: KeyState) -> Value:
        if single_type(result) not in (None, "set"):
            raise wrong_type_error()
        return to_value(Members(result.elements))

    gateway.read_key(reply, key, on_result)


def _smembers(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    _read_set(gateway, reply, arguments[1], lambda elements: elements)


def _sismember(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    _read_set(gateway, reply, arguments[1], lambda elements: int(arguments[2] in elements))


def _smismember(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    def to_value(elements: Members) -> Value:
        present = set(elements)
        return [int(element in present) for element in arguments[2:]]

    _read_set(gateway, reply, arguments[1], to_value)


def _sscan(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Handle SSCAN. As Redis does for a small set, return every match in one call."""
    parse_cursor(arguments[2])
    pattern = parse_scan_options(arguments[3:], allows_type=False).pattern
    _read_set(
        gateway, reply, arguments[1], lambda elements: ["0", [*pattern.filter(list(elements))]]
    )


def _scard(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    _read_set(gateway, reply, arguments[1], len)


DATA_TYPE_COMMANDS = {
    b"INCR": BlockCommand(partial(_increment, 1), 2, (1, 1, 1), writes=True),
    b"INCRBY": BlockCommand(partial(_increment, 1), 3, (1, 1, 1), writes=True),
    b"DECR": BlockCommand(partial(_increment, -1), 2, (1, 1, 1), writes=True),
    b"DECRBY": BlockCommand(partial(_increment, -1), 3, (1, 1, 1), writes=True),
    b"SADD": RedisCommand(_sadd, -3, (1, 1, 1), writes=True),
    b"SREM": RedisCommand(_srem, -3, (1, 1, 1), writes=True),
    b"SMEMBERS": BlockCommand(_smembers, 2, (1, 1, 1)),
    b"SISMEMBER": BlockCommand(_sismember, 3, (1, 1, 1)),
    b"SMISMEMBER": BlockCommand(_smismember, -3, (1, 1, 1)),
    b"SSCAN": BlockCommand(_sscan, -3, (1, 1, 1)),
    b"SCARD": BlockCommand(_scard, 2, (1, 1, 1)),
}
