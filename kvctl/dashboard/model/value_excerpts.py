"""Excerpts of a key's values that fit in a column, and in which different values look different.

Long values often share their beginning, so the excerpts move to where the values differ. If even
that leaves two excerpts alike, as trailing spaces do, each value gets a number.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

from kvctl.text.width import MARKS_MAX, stabilize_width, truncate

CUT_MARK = "…"
EMPTY_VALUE = "''"


class Excerpts(NamedTuple):
    """The width-stable text to show for each value."""

    texts: Mapping[bytes, str]
    start: int
    """The number of characters that every long value's excerpt skips."""
    start_max: int
    """The start at which the end of the longest value is visible."""


def decode_value(value: bytes) -> str:
    """Return a value as text, with escapes for the bytes that are not UTF-8."""
    return value.decode("utf-8", "backslashreplace")


def excerpt_values(values: Iterable[bytes], width: int, start: int | None = None) -> Excerpts:
    """Cut `values` to `width` cells. They begin at character `start`, if it is given."""
    distinct = list(dict.fromkeys(values))
    texts = [decode_value(value) for value in distinct]
    candidates = _starts(texts, width) if start is None else [[start] * len(texts)]
    for starts in candidates:
        shown = [_window(text, first, width) for text, first in zip(texts, starts, strict=True)]
        # The table pads a value with spaces, and may put it in quotes.
        if len({text.strip(" '") for text in shown}) == len(shown):
            break
    else:
        tags = [f"#{number} " for number in range(1, len(texts) + 1)]
        shown = [
            tag + _window(text, first, width - len(tag))
            for tag, text, first in zip(tags, texts, starts, strict=True)
        ]
    start_max = max((_last_start(text, width) for text in texts), default=0)
    return Excerpts(dict(zip(distinct, shown, strict=True)), min(starts, default=0), start_max)


def _starts(texts: Sequence[str], width: int) -> Iterator[list[int]]:
    """Yield the choices of where each text's excerpt starts, from the most readable one on."""
    yield [0] * len(texts)
    lead = width // 3
    shared = _common_length(min(texts), max(texts))
    yield [max(0, shared - lead)] * len(texts)
    unique = dict.fromkeys(texts, 0)
    for neighbors in pairwise(sorted(texts)):
        length = _common_length(*neighbors)
        unique |= {text: max(length, unique[text]) for text in neighbors}
    yield [max(0, unique[text] - lead) for text in texts]


def _common_length(first: str, second: str) -> int:
    """Return the length of the common prefix, by bisection because values can be large."""
    lengths = range(1, min(len(first), len(second)) + 1)
    return bisect_left(lengths, True, key=lambda length: first[:length] != second[:length])


def _last_start(text: str, width: int) -> int:
    """Return the first start at which the rest of `text` fits in `width`."""

    def fits(start: int) -> bool:
        rest = (CUT_MARK if start else "") + stabilize_width(text[start:])
        return truncate(rest, width) == rest

    starts = range(max(0, len(text) - width), len(text))
    return starts.start + bisect_left(starts, True, key=fits)


def _window(text: str, start: int, width: int) -> str:
    start = min(start, _last_start(text, width))
    visible = stabilize_width(text[start : start + (width + 1) * (1 + MARKS_MAX)])
    return truncate((CUT_MARK if start else "") + visible, width, CUT_MARK) or EMPTY_VALUE
