"""Leaves out whatever is not needed to show something.

This is delta debugging (Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input",
2002): half of the parts are left out at first, then quarters, down to single ones.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeVar

Part = TypeVar("Part")


def fewest(parts: Sequence[Part], suffices: Callable[[Sequence[Part]], bool]) -> list[Part]:
    """Some of the parts, in their order, for which `suffices` still holds, as it does for all.

    If it holds for more parts wherever it holds for fewer, no single one can be left out. Else a
    second call may leave out more.
    """
    left = list(parts)
    size = max(1, len(left) // 2)
    while left:
        start = 0
        while start < len(left):
            fewer = left[:start] + left[start + size :]
            if suffices(fewer):
                left = fewer
            else:
                start += size
        if size == 1:
            break
        size //= 2
    return left
