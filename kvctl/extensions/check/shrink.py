"""Minimization of a failing input by delta debugging.

The algorithm tries to remove halves of the input, then quarters, and so on down to single parts.
Source: Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", 2002.
"""

from collections.abc import Callable, Sequence


def minimize[Part](
    parts: Sequence[Part], predicate: Callable[[Sequence[Part]], bool]
) -> list[Part]:
    """Return a small subsequence of `parts` that still satisfies `predicate`.

    The predicate must hold for all of `parts`. If it is monotonic (adding parts never makes it
    false), no single part can be removed from the result. Otherwise, a second call may remove more.
    """
    remaining = list(parts)
    size = max(1, len(remaining) // 2)
    while remaining:
        start = 0
        while start < len(remaining):
            candidate = remaining[:start] + remaining[start + size :]
            if predicate(candidate):
                remaining = candidate
            else:
                start += size
        if size == 1:
            break
        size //= 2
    return remaining
