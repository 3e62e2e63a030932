"""A number and its noun."""

from __future__ import annotations


def counted(number: int, one: str, many: str = "") -> str:
    """`1 key`, `2,000 keys`. `many`: the plural, where it takes more than an s."""
    return f"{number:,} {one if number == 1 else many or one + 's'}"
