"""SCAN, KEYS, RANDOMKEY, DBSIZE and FLUSHDB, which page through the ring while other clients run.

A scan runs exclusively on its own connection, so it sees that connection's earlier writes and none
of its later ones.

A SCAN cursor is the token range at which the next call starts, and 0 marks both the start and the
end. A call always stops at a range boundary, so the gateway keeps no state and a cursor is valid on
any connection. A key that exists throughout the scan is returned exactly once.
"""

import random
import re
from collections.abc import Callable, Sequence
from functools import partial
from itertools import zip_longest
from typing import Final, NamedTuple

from kvctl.client.request import Page, Pending, ScanCursor
from kvctl.client.results import GetResult
from kvctl.extensions.gateways.redis.command_context import PAGE_KEYS, GatewayContext, RedisCommand
from kvctl.extensions.gateways.redis.key_commands import redis_type
from kvctl.extensions.gateways.redis.key_scheduler import OutcomeCallback, Procedure
from kvctl.extensions.gateways.redis.multi_key_commands import (
    LATER_KEY_TIMEOUT_S,
    combine_failures,
    run_keys,
)
from kvctl.extensions.gateways.redis.read_modify_write import ABSENT, write_step
from kvctl.extensions.gateways.redis.resp_encoder import OK, Value
from kvctl.extensions.gateways.redis.resp_parser import parse_int, parse_uint
from kvctl.extensions.gateways.redis.session import ReplySlot
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.ring.partitioner import partition_of

_DEFAULT_COUNT: Final = 10
"""The minimum number of keys that SCAN collects if COUNT is omitted."""
_PAGE_KEYS_MIN: Final = 100
"""The minimum page size, since every call must read at least one token range to its end."""
_BEGIN: Final[ScanCursor] = (0, b"")
_SPECIAL = re.compile(rb"[*?\[\\]")
_PART = re.compile(rb"\*|\?|\[(\^?)((?:\\.|\\\Z|[^\\\]](?:-.)?)*)\]?|\\?(.)", re.DOTALL)
"""Matches one glob element. Inside brackets, any character after `-` ends a range, even `]`."""
_MEMBER = re.compile(rb"\\(.)|(.)(?:-(.))?", re.DOTALL)

Entries = Sequence[tuple[bytes, bytes]]
"""Keys with their encoded objects, whose values are empty."""
OnPage = Callable[[Entries, ScanCursor | None], bool]
"""A callback that receives a page's entries and the next page's cursor (None after the last page).

It returns True to continue the scan.
"""


class Pattern:
    """A Redis glob over bytes, with `*`, `?`, `[a-z]`, `[^a]` and backslash escapes.

    Every pattern is valid: a `[` may be unclosed, and a range may be reversed.
    """

    def __init__(self, glob: bytes) -> None:
        special = _SPECIAL.search(glob)
        self.prefix = glob if special is None else glob[: special.start()]
        """The literal prefix that all matching keys share."""
        between_stars = [b""]
        for part in _PART.finditer(glob):
            if part[0] == b"*":
                between_stars.append(b"")
            else:
                between_stars[-1] += _to_regex(part)
        text, *others = between_stars
        if others:
            # Match each section between stars at its first occurrence, in an atomic group.
            # Backtracking to later occurrences could take exponential time.
            text += b"".join([b"(?>.*?%b)" % part for part in others[:-1] if part])
            text += b".*" + others[-1]
        self._fullmatch = re.compile(text, re.DOTALL).fullmatch

    def filter(self, keys: list[bytes]) -> list[bytes]:
        """Return the keys that match the pattern."""
        return [key for key in keys if self._fullmatch(key)]


def _to_regex(part: re.Match[bytes]) -> bytes:
    """Translate a glob element other than `*` to a regular expression."""
    negated, members, letter = part.groups()
    if letter:
        return re.escape(letter)
    if part[0] == b"?":
        return b"."
    ranges = [
        sorted((escaped or first, escaped or last or first))
        for escaped, first, last in _MEMBER.findall(members)
    ]
    if not ranges:
        return b"." if negated else b"(?!)"
    listed = b"".join([b"%b-%b" % (re.escape(first), re.escape(last)) for first, last in ranges])
    return b"[%b%b]" % (negated, listed)


def _walk(
    gateway: GatewayContext,
    reply: ReplySlot,
    cursor: ScanCursor,
    prefix: bytes,
    limit: int,
    on_page: OnPage,
) -> None:
    """Read pages until `on_page` returns False or the scan reaches the end of the ring."""

    def on_done(pending: Pending) -> None:
        try:
            page: Page = pending.result()
        except StoreError as error:
            reply.complete(error)
            return
        if on_page(page.entries, page.following) and page.following:
            gateway.scan(page.following, prefix, limit=limit, on_done=on_done)

    reply.session.run_exclusive(partial(gateway.scan, cursor, prefix, limit=limit, on_done=on_done))


def _keys(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    pattern = Pattern(arguments[1])
    matches: list[bytes] = []

    def on_page(entries: Entries, next_cursor: ScanCursor | None) -> bool:
        matches.extend(pattern.filter([key for key, _ in entries]))
        if next_cursor is None:
            reply.set_value(list(matches))
        return True

    _walk(gateway, reply, _BEGIN, pattern.prefix, PAGE_KEYS, on_page)


def _dbsize(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    total = 0

    def on_page(entries: Entries, next_cursor: ScanCursor | None) -> bool:
        nonlocal total
        total += len(entries)
        if next_cursor is None:
            reply.set_value(total)
        return True

    _walk(gateway, reply, _BEGIN, b"", PAGE_KEYS, on_page)


def _flush(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Handle FLUSHDB and FLUSHALL, deleting each page of keys before reading the next."""
    if [word.upper() for word in arguments[1:]] not in ([], [b"SYNC"], [b"ASYNC"]):
        raise InvalidRequestError("syntax error")
    scheduler, delete = gateway.scheduler, write_step(gateway.batch, ABSENT, reply.session.w)

    def steps() -> Procedure[None]:
        yield delete

    def read_page(cursor: ScanCursor | None, *, has_written: bool) -> None:
        if cursor is None:
            reply.data = OK
        else:
            on_done = partial(delete_page, has_written=has_written)
            gateway.scan(cursor, b"", on_done=on_done)

    def delete_page(pending: Pending, *, has_written: bool) -> None:
        try:
            page: Page = pending.result()
        except StoreError as error:
            reply.complete(combine_failures([error], is_partly_stored=has_written))
            return

        def start_key(index: int, callback: OutcomeCallback) -> None:
            scheduler.run(page.entries[index][0], steps(), callback, LATER_KEY_TIMEOUT_S)

        if page.entries:
            finish = partial(read_page, page.following, has_written=True)
            run_keys(gateway, reply, len(page.entries), start_key, finish, has_written=has_written)
        else:
            read_page(page.following, has_written=has_written)

    reply.session.run_exclusive(partial(read_page, _BEGIN, has_written=False))


def _randomkey(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Handle RANDOMKEY by choosing from the page that starts at a random token range."""

    def read_page(cursor: ScanCursor, *, has_wrapped: bool) -> None:
        on_done = partial(choose, has_wrapped=has_wrapped)
        gateway.scan(cursor, b"", limit=_PAGE_KEYS_MIN, on_done=on_done)

    def choose(pending: Pending, *, has_wrapped: bool) -> None:
        try:
            page: Page = pending.result()
        except StoreError as error:
            reply.complete(error)
            return
        if page.entries:
            reply.set_value(random.choice(page.entries)[0])
        elif page.following:
            read_page(page.following, has_wrapped=has_wrapped)
        elif has_wrapped:
            reply.set_value(None)
        else:
            read_page(_BEGIN, has_wrapped=True)

    start = (random.randrange(gateway.config.partitions), b"")
    reply.session.run_exclusive(partial(read_page, start, has_wrapped=False))


class ScanOptions(NamedTuple):
    """The options of SCAN or SSCAN."""

    pattern: Pattern
    keys_min: int
    """The value of COUNT."""
    kind: bytes | None
    """The value of TYPE in lower case, if it was given."""


def parse_cursor(text: bytes) -> int:
    """Parse a scan cursor. Raise `InvalidRequestError` if it is not an unsigned integer."""
    if (cursor := parse_uint(text)) < 0:
        raise InvalidRequestError("invalid cursor")
    return cursor


def parse_scan_options(words: list[bytes], *, allows_type: bool) -> ScanOptions:
    """Parse the words after a scan's cursor. Raise `InvalidRequestError` if they are invalid."""
    count, glob, kind = _DEFAULT_COUNT, b"*", None
    for name, value in zip_longest(map(bytes.upper, words[::2]), words[1::2]):
        if value is None:
            raise InvalidRequestError("syntax error")
        if name == b"MATCH":
            glob = value
        elif name == b"TYPE" and allows_type:
            kind = value.lower()
        elif name != b"COUNT" or (count := parse_int(value)) < 1:
            raise InvalidRequestError("syntax error")
    return ScanOptions(Pattern(glob), count, kind)


def _scan(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    cursor, partitions = parse_cursor(arguments[1]), gateway.config.partitions
    if cursor >= partitions:
        raise InvalidRequestError("invalid cursor")
    pattern, count, kind = parse_scan_options(arguments[2:], allows_type=True)
    on_page = partial(_scan_page, reply, partial(_select, pattern, kind), count, partitions, [])
    limit = min(max(count, _PAGE_KEYS_MIN), PAGE_KEYS)
    _walk(gateway, reply, (cursor, b""), pattern.prefix, limit, on_page)


def _select(pattern: Pattern, kind: bytes | None, entries: Entries) -> list[Value]:
    """Return the keys that match `pattern`, and have the Redis type `kind` unless it is None."""
    keys = [
        key
        for key, content in entries
        if kind is None or redis_type(GetResult(key, content, cluster_id="")).encode() == kind
    ]
    return list(pattern.filter(keys))


def _scan_page(
    reply: ReplySlot,
    select: Callable[[Entries], list[Value]],
    count: int,
    partitions: int,
    collected: list[tuple[bytes, bytes]],
    entries: Entries,
    next_cursor: ScanCursor | None,
) -> bool:
    """Collect a page of keys, and reply once there are at least `count` of them.

    Only keys from fully scanned token ranges count toward `count`. Return True if the scan should
    continue.
    """
    collected += entries
    if next_cursor is None:
        reply.set_value(["0", select(collected)])
        return False
    next_partition, next_key = next_cursor
    complete = (
        [entry for entry in collected if partition_of(entry[0], partitions) < next_partition]
        if next_key
        else collected
    )
    if len(complete) < count:
        return True
    reply.set_value([str(next_partition), select(complete)])
    return False


SCAN_COMMANDS = {
    b"SCAN": RedisCommand(_scan, -2),
    b"KEYS": RedisCommand(_keys, 2),
    b"RANDOMKEY": RedisCommand(_randomkey, 1),
    b"DBSIZE": RedisCommand(_dbsize, 1),
    b"FLUSHDB": RedisCommand(_flush, -1, writes=True),
    b"FLUSHALL": RedisCommand(_flush, -1, writes=True),
}
