"""A chart of operations a second and of the slowest ones, over time."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby

from rich.text import Text

from kvctl.analysis.diagrams.sparkline import columns as drawn_columns
from kvctl.analysis.load_history import STEP_MS, Step, steps_of
from kvctl.analysis.model.state import LoadSample
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.widgets.glyphs import DIM, LINE, OK, SEPARATOR, THICK_LINE, WARN
from kvctl.dashboard.widgets.node_rows import milliseconds_text

SCALE_WIDTH = 9


def chart_lines(
    scene: Scene, history: Sequence[Sequence[LoadSample]], width: int, height: int
) -> list[Text]:
    """Rate and latency of some nodes together over time, amber while the cluster was disturbed.

    Nothing if there is no room for a chart.
    """
    each = (height - 3) // 2
    if each < 2:
        return []
    steps = steps_of(history, scene.now_ms, width - SCALE_WIDTH)
    rates, slowest = [one.rate for one in steps], [one.slowest_ms for one in steps]
    highest = max((one or 0.0 for one in rates), default=0.0)
    longest = max((one or 0.0 for one in slowest), default=0.0)
    lines = _chart(steps, rates, each, f"{highest:.{int(0 < highest < 10)}f}/s")
    lines += [Text(), *_chart(steps, slowest, each, milliseconds_text(longest))]
    return [*lines, *_time_axis(steps)]


def _chart(steps: list[Step], values: list[float | None], height: int, top: str) -> list[Text]:
    lines = []
    for row, drawn in enumerate(drawn_columns(values, height)):
        scale = top if row == 0 else "0" if row == height - 1 else ""
        line = Text(f"{scale:>{SCALE_WIDTH - 2}} {SEPARATOR}", DIM)
        for is_disturbed, run in groupby(
            zip(steps, drawn, strict=True), lambda one: one[0].is_disturbed
        ):
            line.append("".join(sign for _, sign in run), WARN if is_disturbed else OK)
        lines.append(line)
    return lines


def _time_axis(steps: list[Step]) -> list[Text]:
    """A line that is marked where the cluster was disturbed, and the times at its ends."""
    axis = Text(" " * SCALE_WIDTH)
    for is_disturbed, run in groupby(one.is_disturbed for one in steps):
        sign = THICK_LINE if is_disturbed else LINE
        axis.append(sign * len(list(run)), WARN if is_disturbed else DIM)
    began, now = f"{span_text(len(steps))} ago", "now"
    meaning = ""
    if any(one.is_disturbed for one in steps):
        meaning = f"{THICK_LINE} fault active or node down"
    times = Text(" " * SCALE_WIDTH + began, DIM)
    times.append(f"{meaning:^{max(0, len(steps) - len(began) - len(now))}}", WARN)
    times.append(now)
    return [axis, times]


def span_text(steps: int) -> str:
    """The time that so many steps take."""
    seconds = steps * STEP_MS / 1000
    return f"{seconds:.0f}s" if seconds < 60 else f"{seconds / 60:.1f} min"
