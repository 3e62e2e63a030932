"""Where to truncate text so that no number is shown in part, since that reads as another number."""

import re

from kvctl.text.width import truncate

NUMBER_LENGTH_MAX = 16
_NUMBER = re.compile(r"(?<![^\s(=])\d[\d.,]{0,12}(?<=\d)[a-zA-Z%]{0,3}(?![^\s),;])")
"""A quantity with its unit, as opposed to the digits of a key, a hash or a long stored value."""


def kept_length(text: str, width: int) -> int:
    """Return how many characters of a text that is wider than `width` may precede its cut mark."""
    end = len(truncate(text, width)) - 1
    numbers = (number.span() for number in _NUMBER.finditer(text))
    return next((start for start, stop in numbers if start < end < stop), end)
