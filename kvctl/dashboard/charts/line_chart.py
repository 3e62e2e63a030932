"""Line charts drawn with braille characters, which have two by four dots per cell."""

import math
from collections.abc import Sequence

BRAILLE_BLANK = 0x2800
BRAILLE_DOTS = ((0x01, 0x08), (0x02, 0x10), (0x04, 0x20), (0x40, 0x80))
"""The dots of a braille character, row by row, as offsets from `BRAILLE_BLANK`."""


def axis_top(highest: float) -> float:
    """Return the smallest round number that is at least `highest`, or 1 if `highest` is zero."""
    if highest <= 0:
        return 1.0
    unit = 10.0 ** math.floor(math.log10(highest))
    return next(step * unit for step in (1, 2, 3, 4, 6, 8, 10) if step * unit >= highest)


def line_chart(samples: Sequence[float | None], width: int, height: int, top: float) -> list[str]:
    """Draw the samples as a line across `width` cells, and return `height` lines, top line first.

    `top` is the value at the upper edge. None leaves a gap in the line.
    """
    cells = [[0] * width for _ in range(height)]
    last_row, previous = 4 * height - 1, None
    for x in range(2 * width if samples else 0):
        value = _interpolate(samples, (x + 0.5) * len(samples) / (2 * width))
        y = None if value is None else last_row - round(last_row * min(max(value / top, 0), 1))
        if y is not None:
            start = y if previous is None else previous
            for row in {y, *range(min(start, y) + 1, max(start, y))}:
                cells[row // 4][x // 2] |= BRAILLE_DOTS[row % 4][x % 2]
        previous = y
    return ["".join(chr(BRAILLE_BLANK + dots) if dots else " " for dots in row) for row in cells]


def _interpolate(samples: Sequence[float | None], position: float) -> float | None:
    """Return the interpolated value at the fractional index `position`.

    The sample at index i covers the positions from i to i + 1.
    """
    index = int(position)
    offset = position - index - 0.5
    value = samples[index]
    neighbor = samples[min(max(index + (1 if offset > 0 else -1), 0), len(samples) - 1)]
    if value is None or neighbor is None:
        return value
    return value + (neighbor - value) * abs(offset)
