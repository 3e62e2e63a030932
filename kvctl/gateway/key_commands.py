"""Commands that read and write keys, such as GET, SET, MGET, MSET, DEL, EXISTS and TTL."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from kvctl.client.results import GetResult
from kvctl.gateway.context import Command, Store
from kvctl.gateway.key_scheduler import Outcome, Take
from kvctl.gateway.resp_encoder import OK, Value
from kvctl.gateway.resp_parser import number_in
from kvctl.gateway.session import Answer

# ------------------------------------------------------------------ sibling commands
#
# Extensions to Redis for siblings, causal contexts and per-connection quorums:
#
#     KV.SIBLINGS key                list the write ID and value of each sibling
#     KV.CONTEXT key                 return a causal context token and the values it covers
#     KV.RESOLVE key value [token]   overwrite the versions that the token covers (default: all)
#     KV.QUORUM [r w]                get or set the connection's R and W (0: cluster default)


def _siblings(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    def to_value(result: GetResult) -> Value:
        return [
            [f"{sibling.dot[0]}:{sibling.dot[1]}", sibling.value] for sibling in result.siblings
        ]

    _read(store, answer, arguments[1], to_value)


def _context(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    _read(store, answer, arguments[1], lambda result: [result.context, list(result.values)])


def _resolve(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    _, key, value, *token = arguments
    if len(token) > 1:
        answer.refuse("syntax error: expected KV.RESOLVE key value [token from KV.CONTEXT]")
    elif token:
        context = token[0].decode("ascii", "replace")
        store.keys.put_over(key, value, context, answer.session.w, answer.take_stored)
    else:
        store.keys.put(key, value, answer.session.w, answer.take_stored)


def _quorum(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    session = answer.session
    defaults = store.config.quorum
    if len(arguments) == 1:
        answer.say({"n": defaults.n, "r": session.r or defaults.r, "w": session.w or defaults.w})
        return
    numbers = [number_in(argument) for argument in arguments[1:]]
    if len(numbers) != 2 or not all(0 <= number <= defaults.n for number in numbers):
        answer.refuse(
            f"KV.QUORUM requires R and W, each from 1 to {defaults.n}, or 0 for the cluster default"
        )
        return
    session.r, session.w = (number or None for number in numbers)
    answer.data = OK


SIBLING_COMMANDS = {
    b"KV.SIBLINGS": Command(_siblings, 2, (1, 1, 1)),
    b"KV.CONTEXT": Command(_context, 2, (1, 1, 1)),
    b"KV.RESOLVE": Command(_resolve, -3, (1, 1, 1), writes=True),
    b"KV.QUORUM": Command(_quorum, -1),
}


NO_STEP = "a leaderless store cannot read and write a key atomically"
NO_EXPIRY = "keys never expire because a replica that was down could resurrect an expired key"
_SET_OPTIONS = {
    b"NX": f"SET NX is not supported: {NO_STEP}",
    b"XX": f"SET XX is not supported: {NO_STEP}",
    b"GET": f"SET GET is not supported: {NO_STEP}",
    **dict.fromkeys(
        (b"EX", b"PX", b"EXAT", b"PXAT", b"KEEPTTL"),
        f"SET with a TTL is not supported: {NO_EXPIRY}",
    ),
}


def _read(
    store: Store,
    answer: Answer,
    key: bytes,
    tell: Callable[[GetResult], Value],
    *,
    takes_siblings: bool = True,
) -> None:
    """Read one key and reply with `to_value(result)`."""

    def on_outcome(outcome: Outcome) -> None:
        if not answer.take_failure([outcome], takes_siblings=takes_siblings):
            assert isinstance(outcome, GetResult)
            answer.say(tell(outcome))

    store.keys.get(key, answer.session.r, on_outcome)


def _gather(
    answer: Answer,
    count: int,
    finish: Callable[[Sequence[Outcome]], None],
    *,
    takes_siblings: bool = False,
) -> list[Take]:
    """Return `count` callbacks, one for each operation of a multi-key command.

    After the last callback has run, `finish` produces the reply, unless an operation failed or
    found siblings that the command does not allow.
    """
    outcomes: list[Outcome] = [None] * count
    remaining = count

    def on_outcome(index: int, outcome: Outcome) -> None:
        nonlocal remaining
        outcomes[index] = outcome
        remaining -= 1
        if not remaining and not answer.take_failure(outcomes, takes_siblings=takes_siblings):
            finish(outcomes)

    return [partial(on_outcome, index) for index in range(count)]


def _get(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    store.keys.get(arguments[1], answer.session.r, answer.take_value)


def _set(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    if len(arguments) > 3:
        option = arguments[3].upper()
        answer.refuse(_SET_OPTIONS.get(option, "SET options are not supported; use SET key value"))
        return
    store.keys.put(arguments[1], arguments[2], answer.session.w, answer.take_stored)


def _mget(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    def finish(outcomes: Sequence[Outcome]) -> None:
        answer.say(
            [outcome.value if isinstance(outcome, GetResult) else None for outcome in outcomes]
        )

    keys = _checked(store, arguments[1:])
    for key, callback in zip(keys, _gather(answer, len(keys), finish), strict=True):
        store.keys.get(key, answer.session.r, callback)


def _mset(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    """Handle MSET. It is not atomic, so other clients may see only some of the writes."""
    if len(arguments) % 2 == 0:
        answer.refuse("wrong number of arguments for 'mset' command")
        return
    pairs = list(zip(arguments[1::2], arguments[2::2], strict=True))
    for key, value in pairs:
        store.batch.check(key, value)

    def finish(_: Sequence[Outcome]) -> None:
        answer.data = OK

    for (key, value), callback in zip(pairs, _gather(answer, len(pairs), finish), strict=True):
        store.keys.put(key, value, answer.session.w, callback)


def _del(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    """Handle DEL, reading each key first in order to count the keys that existed.

    A key is deleted even if the read does not find it, since the read may be stale. If the read
    fails, the delete is not sent, because `UNAVAILABLE` guarantees that nothing was applied.
    """
    keys = _checked(store, list(dict.fromkeys(arguments[1:])))
    callbacks = iter(_counting(answer, 2 * len(keys)))
    for key in keys:
        store.keys.get(key, answer.session.r, next(callbacks))
        store.keys.put(key, None, answer.session.w, next(callbacks), joins=True)


def _exists(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    """Handle EXISTS. A key with siblings exists. As in Redis, a key named twice counts twice."""
    keys = _checked(store, arguments[1:])
    for key, callback in zip(keys, _counting(answer, len(keys)), strict=True):
        store.keys.get(key, answer.session.r, callback)


def _checked(store: Store, keys: list[bytes]) -> list[bytes]:
    """Return `keys`, or raise `InvalidRequestError`. Call this before starting any request."""
    for key in keys:
        store.batch.check(key, None)
    return keys


def _counting(answer: Answer, count: int) -> list[Take]:
    """Return callbacks that reply with the number of keys found once all of them have run."""

    def finish(outcomes: Sequence[Outcome]) -> None:
        answer.say(sum(isinstance(outcome, GetResult) and outcome.found for outcome in outcomes))

    return _gather(answer, count, finish, takes_siblings=True)


def _strlen(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    _read(
        store,
        answer,
        arguments[1],
        lambda result: len(result.value or b""),
        takes_siblings=False,
    )


def _getrange(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    try:
        first, last = int(arguments[2]), int(arguments[3])
    except ValueError:
        answer.refuse("value is not an integer or out of range")
        return

    def slice_value(result: GetResult) -> bytes:
        """Slice the value inclusively. Negative offsets count from the end and are clamped to 0."""
        value = result.value or b""
        size = len(value)
        begin, end = (max(0, offset + size) if offset < 0 else offset for offset in (first, last))
        is_empty = begin > end or (first < 0 and last < 0 and first > last)
        return b"" if is_empty else value[begin : end + 1]

    _read(store, answer, arguments[1], slice_value, takes_siblings=False)


def _ttl(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    """Handle TTL. Keys never expire, so the reply is -1 if the key exists and -2 otherwise."""
    _read(store, answer, arguments[1], lambda result: -1 if result.found else -2)


def _type(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    def on_outcome(outcome: Outcome) -> None:
        if isinstance(outcome, GetResult):
            answer.data = b"+string\r\n" if outcome.found else b"+none\r\n"
        else:
            answer.take_failure([outcome], takes_siblings=True)

    store.keys.get(arguments[1], answer.session.r, on_outcome)


KEY_COMMANDS = {
    b"GET": Command(_get, 2, (1, 1, 1)),
    b"SET": Command(_set, -3, (1, 1, 1), writes=True),
    b"MGET": Command(_mget, -2, (1, -1, 1)),
    b"MSET": Command(_mset, -3, (1, -1, 2), writes=True),
    b"DEL": Command(_del, -2, (1, -1, 1), writes=True),
    b"UNLINK": Command(_del, -2, (1, -1, 1), writes=True),
    b"EXISTS": Command(_exists, -2, (1, -1, 1)),
    b"STRLEN": Command(_strlen, 2, (1, 1, 1)),
    b"GETRANGE": Command(_getrange, 4, (1, 1, 1)),
    b"TYPE": Command(_type, 2, (1, 1, 1)),
    **dict.fromkeys((b"TTL", b"PTTL", b"EXPIRETIME", b"PEXPIRETIME"), Command(_ttl, 2, (1, 1, 1))),
}
