"""Plots of latency and throughput over time, with faults as bands.

A figure is SVG text, without scripts, fonts or links to other files.
"""

from __future__ import annotations

import io
import warnings
from collections import defaultdict

import numpy
from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from kvctl.check.history.history import History
from kvctl.check.history.operation import Fault, Operation, Outcome

NS_PER_S = 1e9
COLORS = {"ok": "#2a7f62", "fail": "#c9a227", "info": "#b3392f"}
"""By outcome."""
BANDS = ("#c9d6ea", "#ead9c9", "#d9eac9", "#e6c9ea", "#eae6c9", "#c9eae6", "#d0d0d0")
"""One for each kind of fault."""


def svg_of(figure: Figure) -> str:
    """The figure as an `<svg>` element."""
    drawing = io.StringIO()
    with rc_context({"svg.fonttype": "none", "svg.hashsalt": "kvctl"}), warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Glyph .* missing")  # the browser draws the text
        figure.savefig(drawing, format="svg", metadata={"Date": None})
    text = drawing.getvalue()
    return text[text.index("<svg") :]


def draw_faults(
    axes: Axes, faults: tuple[Fault, ...], end_s: float, *, unit_s: float = 1.0, start_s: float = 0
) -> None:
    """Faults as bands, a colour for each kind; times as (seconds - `start_s`) / `unit_s`."""
    kinds = list(dict.fromkeys(fault.kind for fault in faults))
    named: set[str] = set()
    for fault in faults:
        began_s = fault.began_ns / NS_PER_S
        ended_s = end_s if fault.ended_ns is None else fault.ended_ns / NS_PER_S
        axes.axvspan(
            (began_s - start_s) / unit_s,
            (ended_s - start_s) / unit_s,
            color=BANDS[kinds.index(fault.kind) % len(BANDS)],
            alpha=0.6,
            linewidth=0,
            label=None if fault.kind in named else fault.kind,
        )
        named.add(fault.kind)


def without_frame(axes: Axes) -> None:
    """Leave out the lines without a scale."""
    for side in ("top", "right"):
        axes.spines[side].set_visible(False)


DOTS_MAX = 2000
"""Maximum number of failed operations drawn as dots; of more, an even sample is drawn."""
BUCKETS = 120
"""Maximum number of time intervals."""


def plot_run(history: History) -> str:
    """Two plots with one time axis, as an `<svg>` element."""
    ended = [one for one in history.operations if one.completed_ns is not None and not one.final]
    end_s = max(map(_end_s, ended), default=1.0)
    width_s = max(end_s / BUCKETS, 0.1)
    figure = Figure(figsize=(10, 5), layout="constrained")
    latency, throughput = figure.subplots(2, 1, sharex=True, height_ratios=(3, 2))
    for axes in (latency, throughput):
        draw_faults(axes, history.faults, end_s)
        without_frame(axes)
    _plot_latency(latency, ended, width_s)
    ends_s = [[_end_s(one) for one in ended if one.outcome is outcome] for outcome in Outcome]
    throughput.hist(
        ends_s,
        bins=numpy.arange(0, end_s + width_s, width_s).tolist(),
        weights=[[1 / width_s] * len(some) for some in ends_s],
        stacked=True,
        color=[COLORS[outcome] for outcome in Outcome],
    )
    throughput.set_ylabel("operations per second")
    throughput.set_xlim(0, end_s)
    throughput.set_xlabel("time (s)")
    return svg_of(figure)


def _plot_latency(axes: Axes, ended: list[Operation], width_s: float) -> None:
    """Percentiles of what succeeded, and a dot for each operation that did not."""
    buckets: defaultdict[int, list[float]] = defaultdict(list)
    for one in ended:
        if one.outcome is Outcome.OK:
            buckets[int(_end_s(one) / width_s)].append(_latency_ms(one))
    places_s = [(number + 0.5) * width_s for number in sorted(buckets)]
    for percent, style in ((50, "-"), (99, ":")) if buckets else ():
        heights = [float(numpy.percentile(buckets[number], percent)) for number in sorted(buckets)]
        axes.plot(places_s, heights, style, color=COLORS["ok"], label=f"p{percent} (ok)")
    for outcome in (Outcome.FAIL, Outcome.INFO):
        some = [one for one in ended if one.outcome is outcome]
        some = some[:: len(some) // DOTS_MAX + 1]
        if some:
            heights = [max(_latency_ms(one), 0.01) for one in some]
            axes.plot(
                list(map(_end_s, some)), heights, ".", color=COLORS[outcome], label=str(outcome)
            )
    axes.set_yscale("log")
    axes.set_ylabel("latency (ms)")
    if axes.get_legend_handles_labels()[0]:
        axes.legend(loc="upper left", bbox_to_anchor=(1.0, 1.0), frameon=False)


def _end_s(operation: Operation) -> float:
    return (operation.completed_ns or 0) / NS_PER_S


def _latency_ms(operation: Operation) -> float:
    return ((operation.completed_ns or 0) - operation.invoked_ns) / 1e6
