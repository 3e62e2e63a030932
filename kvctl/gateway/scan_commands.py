"""SCAN, KEYS and DBSIZE: they read the ring page by page, while other connections go on.

On its own connection a listing runs alone. So it shows the writes before it, and none behind it.

A cursor of SCAN is the partition at which the next call begins (0: the start, and the end). A call
always ends between two partitions, so the gateway keeps no state, and a cursor is valid on every
connection. A key that exists during the whole scan is returned once.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import Final

from kvctl.client.request import Page, Pending, Place
from kvctl.gateway.context import Command, Store
from kvctl.gateway.resp_parser import number_in
from kvctl.gateway.session import Answer
from kvctl_node.errors import StoreError
from kvctl_node.ring.partitioner import partition_of

PAGE_KEYS: Final = 500
_COUNT: Final = 10
"""Minimum number of keys that SCAN returns without COUNT."""
_PAGE_LEAST: Final = 100
"""Minimum page size in keys: a call has to read at least one partition to its end."""
_BEGIN: Final[Place] = (0, b"")
_SPECIAL = re.compile(rb"[*?\[\\]")
_PART = re.compile(rb"\*|\?|\[(\^?)((?:\\.|\\\Z|[^\\\]](?:-.)?)*)\]?|\\?(.)", re.DOTALL)
"""Within brackets, whatever stands behind a `-` ends a range, also the bracket."""
_MEMBER = re.compile(rb"\\(.)|(.)(?:-(.))?", re.DOTALL)

OnPage = Callable[[list[bytes], Place | None], bool]
"""Receives the keys of a page and the start of the next one (None: there is none). Returns whether
to go on."""


class Pattern:
    """A glob of Redis: `*`, `?`, `[a-z]`, `[^a]`, and a backslash to escape.

    It matches bytes. None is wrong: `[` may have no end, and a range may run backwards.
    """

    def __init__(self, glob: bytes) -> None:
        found = _SPECIAL.search(glob)
        self.prefix = glob if found is None else glob[: found.start()]
        """The prefix of all keys that match."""
        between_stars = [b""]
        for part in _PART.finditer(glob):
            if part[0] == b"*":
                between_stars.append(b"")
            else:
                between_stars[-1] += _expression(part)
        text, *others = between_stars
        if others:
            # What stands between two stars is at its first place, if it is there at all: no second
            # place is ever tried, which could take for ever.
            text += b"".join([b"(?>.*?%b)" % part for part in others[:-1] if part])
            text += b".*" + others[-1]
        self._fits = re.compile(text, re.DOTALL).fullmatch

    def fitting(self, keys: list[bytes]) -> list[bytes]:
        """The keys that match."""
        return [key for key in keys if self._fits(key)]


def _expression(part: re.Match[bytes]) -> bytes:
    """A part that is no star, as a regular expression."""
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
    store: Store, answer: Answer, place: Place, prefix: bytes, limit: int, on_page: OnPage
) -> None:
    """Read page after page, until `on_page` returns False or the ring ends."""

    def take(pending: Pending) -> None:
        try:
            page: Page = pending.result()
        except StoreError as error:
            answer.take_failure([error], takes_siblings=True)
            return
        if on_page([key for key, _ in page.entries], page.following) and page.following:
            store.keys.scan(page.following, prefix, limit=limit, on_done=take)

    answer.session.run_alone(partial(store.keys.scan, place, prefix, limit=limit, on_done=take))


def _keys(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    pattern = Pattern(arguments[1])
    found: list[bytes] = []

    def on_page(keys: list[bytes], following: Place | None) -> bool:
        found.extend(pattern.fitting(keys))
        if following is None:
            answer.say(list(found))
        return True

    _walk(store, answer, _BEGIN, pattern.prefix, PAGE_KEYS, on_page)


def _dbsize(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    total = 0

    def on_page(keys: list[bytes], following: Place | None) -> bool:
        nonlocal total
        total += len(keys)
        if following is None:
            answer.say(total)
        return True

    _walk(store, answer, _BEGIN, b"", PAGE_KEYS, on_page)


def _scan(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    partitions = store.config.partitions
    words = {name.upper(): word for name, word in zip(*[iter(arguments[2:])] * 2, strict=False)}
    cursor, count = number_in(arguments[1]), number_in(words.pop(b"COUNT", b"%d" % _COUNT))
    pattern, kind = Pattern(words.pop(b"MATCH", b"*")), words.pop(b"TYPE", b"string")
    if words or len(arguments) % 2:
        answer.refuse(
            "syntax error: expected SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]"
        )
    elif not 0 <= cursor < partitions:
        answer.refuse("invalid cursor")
    elif count < 1:
        answer.refuse("value is not an integer or out of range")
    elif kind.lower() != b"string":
        answer.say(["0", []])
    else:
        found: list[bytes] = []
        on_page = partial(_scan_page, answer, pattern, count, partitions, found)
        limit = min(max(count, _PAGE_LEAST), PAGE_KEYS)
        _walk(store, answer, (cursor, b""), pattern.prefix, limit, on_page)


def _scan_page(
    answer: Answer,
    pattern: Pattern,
    count: int,
    partitions: int,
    found: list[bytes],
    keys: list[bytes],
    following: Place | None,
) -> bool:
    """Collect whole partitions until there are enough keys. Returns whether to go on."""
    found += keys
    if following is None:
        answer.say(["0", list(pattern.fitting(found))])
        return False
    ahead, last = following
    whole = [key for key in found if partition_of(key, partitions) < ahead] if last else found
    if len(whole) < count:
        return True
    answer.say([str(ahead), list(pattern.fitting(whole))])
    return False


LISTING_COMMANDS = {
    b"SCAN": Command(_scan, -2),
    b"KEYS": Command(_keys, 2),
    b"DBSIZE": Command(_dbsize, 1),
}
