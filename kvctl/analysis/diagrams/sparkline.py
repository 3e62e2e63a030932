"""A series of numbers as blocks: one character each, or one column each over several lines."""

from __future__ import annotations

from collections.abc import Sequence

BLOCKS = "▁▂▃▄▅▆▇█"


def sparkline(
    samples: Sequence[float | None],
    width: int,
    *,
    top: float | None = None,
) -> str:
    """The last `width` samples, padded with spaces on the left; None is a gap.

    `top` is the value of a full block, by default the largest sample shown; 0 is the lowest block.
    """
    shown = samples[-width:] if width > 0 else ()
    highest = max((one for one in shown if one is not None), default=0.0) if top is None else top
    steps = len(BLOCKS) - 1 if highest > 0 else 0
    scale = highest if highest > 0 else 1.0
    line = "".join(
        " " if one is None else BLOCKS[round(steps * min(max(one, 0) / scale, 1.0))]
        for one in shown
    )
    return line.rjust(max(width, 0))


def columns(samples: Sequence[float | None], height: int) -> list[str]:
    """The samples as columns, at most `height` lines high: the lines from the top; None is a gap.

    The largest sample has the full height. Any sample above 0 is visible.
    """
    top = max((one for one in samples if one is not None), default=0.0) or 1.0
    heights = [0.0 if one is None else max(0.0, one) / top * height for one in samples]
    steps = len(BLOCKS) - 1
    return [
        "".join(
            BLOCKS[min(steps, int((one - below) * steps))] if one > below else " "
            for one in heights
        )
        for below in reversed(range(height))
    ]
