"""Commands that read and write keys: GET, SET, MGET, MSET, DEL, EXISTS, STRLEN, TTL, TYPE ..."""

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
# Commands that Redis does not have: siblings, contexts, and the quorum of a connection.
#
# KV.SIBLINGS key                  each version: the id of its write, and its value
# KV.CONTEXT key                   a causal context as a token, and the values that it covers
# KV.RESOLVE key value [token]     supersede what the token covers; without one, the current values
# KV.QUORUM [r w]                  R and W of this connection from now on; 0: the cluster's


def _siblings(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    def tell(found: GetResult) -> Value:
        return [[f"{one.dot[0]}:{one.dot[1]}", one.value] for one in found.siblings]

    _read(store, answer, arguments[1], tell)


def _context(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    _read(store, answer, arguments[1], lambda found: [found.context, list(found.values)])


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
    usual = store.config.quorum
    if len(arguments) == 1:
        answer.say({"n": usual.n, "r": session.r or usual.r, "w": session.w or usual.w})
        return
    numbers = [number_in(word) for word in arguments[1:]]
    if len(numbers) != 2 or not all(0 <= one <= usual.n for one in numbers):
        answer.refuse(
            f"KV.QUORUM requires R and W, each from 1 to {usual.n}, or 0 for the cluster default"
        )
        return
    session.r, session.w = (one or None for one in numbers)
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
    """Answer with what is to be told of one key."""

    def take(outcome: Outcome) -> None:
        if not answer.take_failure([outcome], takes_siblings=takes_siblings):
            assert isinstance(outcome, GetResult)
            answer.say(tell(outcome))

    store.keys.get(key, answer.session.r, take)


def _gather(
    answer: Answer,
    count: int,
    finish: Callable[[Sequence[Outcome]], None],
    *,
    takes_siblings: bool = False,
) -> list[Take]:
    """Who takes the outcome of each of several operations of one command. After the last, `finish`
    answers, unless one failed or found siblings that the command does not accept."""
    outcomes: list[Outcome] = [None] * count
    missing = count

    def take(index: int, outcome: Outcome) -> None:
        nonlocal missing
        outcomes[index] = outcome
        missing -= 1
        if not missing and not answer.take_failure(outcomes, takes_siblings=takes_siblings):
            finish(outcomes)

    return [partial(take, index) for index in range(count)]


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
        answer.say([one.value if isinstance(one, GetResult) else None for one in outcomes])

    keys = _checked(store, arguments[1:])
    for key, take in zip(keys, _gather(answer, len(keys), finish), strict=True):
        store.keys.get(key, answer.session.r, take)


def _mset(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    """Not atomic: another client may see only some of the keys written."""
    if len(arguments) % 2 == 0:
        answer.refuse("wrong number of arguments for 'mset' command")
        return
    pairs = list(zip(arguments[1::2], arguments[2::2], strict=True))
    for key, value in pairs:
        store.batch.check(key, value)

    def finish(_: Sequence[Outcome]) -> None:
        answer.data = OK

    for (key, value), take in zip(pairs, _gather(answer, len(pairs), finish), strict=True):
        store.keys.put(key, value, answer.session.w, take)


def _del(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    """Each key is read for the count, and deleted even if it is not found: the read may miss it. If
    the read fails, so does the delete, because `UNAVAILABLE` says that nothing was done."""
    keys = _checked(store, list(dict.fromkeys(arguments[1:])))
    takers = iter(_counting(answer, 2 * len(keys)))
    for key in keys:
        store.keys.get(key, answer.session.r, next(takers))
        store.keys.put(key, None, answer.session.w, next(takers), joins=True)


def _exists(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    """A key with siblings exists. A key that is named twice counts twice, as in Redis."""
    keys = _checked(store, arguments[1:])
    for key, take in zip(keys, _counting(answer, len(keys)), strict=True):
        store.keys.get(key, answer.session.r, take)


def _checked(store: Store, keys: list[bytes]) -> list[bytes]:
    """The keys, all checked before any request begins. Raises `InvalidRequestError`."""
    for key in keys:
        store.batch.check(key, None)
    return keys


def _counting(answer: Answer, count: int) -> list[Take]:
    """Answers with the number of keys found."""

    def finish(outcomes: Sequence[Outcome]) -> None:
        answer.say(sum(isinstance(one, GetResult) and one.found for one in outcomes))

    return _gather(answer, count, finish, takes_siblings=True)


def _strlen(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    _read(
        store,
        answer,
        arguments[1],
        lambda found: len(found.value or b""),
        takes_siblings=False,
    )


def _getrange(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    try:
        first, last = int(arguments[2]), int(arguments[3])
    except ValueError:
        answer.refuse("value is not an integer or out of range")
        return

    def part(found: GetResult) -> bytes:
        """Both ends are inclusive. Negative ones count from the end, and stop at the first byte."""
        value = found.value or b""
        size = len(value)
        begin, end = (max(0, one + size) if one < 0 else one for one in (first, last))
        is_empty = begin > end or (first < 0 and last < 0 and first > last)
        return b"" if is_empty else value[begin : end + 1]

    _read(store, answer, arguments[1], part, takes_siblings=False)


def _ttl(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    """No key expires: -1 says so, and -2 that there is none."""
    _read(store, answer, arguments[1], lambda found: -1 if found.found else -2)


def _type(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    def take(outcome: Outcome) -> None:
        if isinstance(outcome, GetResult):
            answer.data = b"+string\r\n" if outcome.found else b"+none\r\n"
        else:
            answer.take_failure([outcome], takes_siblings=True)

    store.keys.get(arguments[1], answer.session.r, take)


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
