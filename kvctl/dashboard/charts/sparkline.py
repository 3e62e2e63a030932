"""Sparklines drawn with block characters, and heartbeat traces."""

from collections.abc import Sequence
from itertools import cycle

BLOCKS = "▁▂▃▄▅▆▇█"
PULSE, FLATLINE = "___/\\", "_"


def pulse_trace(beats: Sequence[bool | None], width: int, at_ms: int) -> str:
    """Draw the last `width` samples as pulses where True, a flat line where False, or a gap.

    The pulses scroll with `at_ms`, the time of the last sample.
    """
    visible = beats[-width:]
    phase = (at_ms // 1000 - len(visible)) % len(PULSE)
    trace = ""
    for beat, pulse in zip(visible, cycle(PULSE[phase:] + PULSE[:phase]), strict=False):
        if beat is None:
            trace += " "
        else:
            trace += pulse if beat else FLATLINE
    return trace.rjust(width)


def sparkline(
    samples: Sequence[float | None],
    width: int,
    *,
    top: float | None = None,
) -> str:
    """Draw the last `width` samples, padded on the left with spaces. None is drawn as a gap.

    `top` is the value of a full block and defaults to the largest visible sample. Zero is drawn as
    the lowest block.
    """
    visible = samples[-width:] if width > 0 else ()
    highest = (
        max((sample for sample in visible if sample is not None), default=0.0)
        if top is None
        else top
    )
    steps = len(BLOCKS) - 1 if highest > 0 else 0
    scale = highest if highest > 0 else 1.0
    line = "".join(
        " " if sample is None else BLOCKS[round(steps * min(max(sample, 0) / scale, 1.0))]
        for sample in visible
    )
    return line.rjust(max(width, 0))
