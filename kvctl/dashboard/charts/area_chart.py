"""Area charts drawn with block characters, which have eight levels per cell."""

from collections.abc import Sequence

from kvctl.dashboard.charts.sparkline import BLOCKS

ZERO, OFF_SCALE = "_↑"


def area_chart(samples: Sequence[float | None], height: int, top: float) -> list[str]:
    """Draw one column per sample, and return `height` lines, top line first.

    `top` is the value at the upper edge, and a higher one ends in an arrow. Any positive value is
    visible, however small. Zero is drawn as a baseline, and None as a gap.
    """
    columns = [_column(sample, height, top).rjust(height) for sample in samples]
    return ["".join(row) for row in zip(*columns, strict=True)]


def _column(sample: float | None, height: int, top: float) -> str:
    if sample is None:
        return ""
    if sample <= 0:
        return ZERO
    if sample > top:
        return OFF_SCALE + BLOCKS[-1] * (height - 1)
    level = max(1, round(sample / top * height * len(BLOCKS)))
    full_cells, remainder = divmod(level - 1, len(BLOCKS))
    return BLOCKS[remainder] + BLOCKS[-1] * full_cells
