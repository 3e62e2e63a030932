"""Pluralization of counted nouns."""

from __future__ import annotations


def counted(number: int, one: str, many: str = "") -> str:
    """Format a count with its noun, as in `1 key` or `2,000 keys`.

    Pass `plural` if the plural is not formed by adding an s.
    """
    return f"{number:,} {one if number == 1 else many or one + 's'}"
