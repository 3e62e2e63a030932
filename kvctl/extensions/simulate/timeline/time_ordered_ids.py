"""Time-ordered IDs, which can differ between a run and its replay.

A generator of such IDs remembers its latest timestamp, so that they keep increasing when the clock
goes back, as it does between runs. That state is private to a library, and a test cannot reset it.
"""

import re

_UUID = r"(?<![0-9a-f])[0-9a-f]{8}-?[0-9a-f]{4}-?[167][0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}"
_ULID = r"(?<![0-9a-z])01[h-z][0-9a-z]{23}(?![0-9a-z])"
"""Its first digits are those of a time from May 2023 to 2039."""
ID = re.compile(f"{_UUID}(?![0-9a-f])|{_ULID}", re.IGNORECASE)
"""A UUID of version 1, 6 or 7, or a ULID, as text."""
_BINARY_UUID_7 = re.compile(rb"\x01[\x80-\xff].{4}[\x70-\x7f].[\x80-\xbf].{7}", re.DOTALL)
_MASK = "<id>"


def mask_text(text: str) -> str:
    """Replace each ID with the same placeholder."""
    return ID.sub(_MASK, text)


def mask_key(key: bytes) -> bytes:
    """Replace each ID with the same placeholder. In a key, a UUID can also be binary."""
    return mask_text(_BINARY_UUID_7.sub(_MASK.encode(), key).decode("latin-1")).encode("latin-1")


def elide(text: str, head: int, tail: int) -> str:
    """Keep `head` characters at the start and `tail` at the end, and the rest of any ID they cut.

    A part of an ID could not be recognized.
    """
    resume = len(text) - tail
    for match in ID.finditer(text):
        if match.start() < head < match.end():
            head = match.end()
        if match.start() < resume < match.end():
            resume = match.start()
    return f"{text[:head]}...{text[resume:]}" if head < resume else text
