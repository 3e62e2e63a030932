"""Plots of latency and throughput over time, with faults as shaded bands.

Figures are rendered as SVG without scripts, embedded fonts or external links.
"""

import io
import warnings
from collections import defaultdict

import numpy
from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from kvctl.extensions.check.history.history import History
from kvctl.extensions.check.history.operation import Fault, Operation, Outcome

NS_PER_S = 1e9
COLORS = {"ok": "#2a7f62", "fail": "#c9a227", "info": "#b3392f"}
"""The color of each outcome."""
BAND_COLORS = ("#c9d6ea", "#ead9c9", "#d9eac9", "#e6c9ea", "#eae6c9", "#c9eae6", "#d0d0d0")
"""The colors of fault bands, assigned to the kinds of fault in order of appearance."""


def render_svg(figure: Figure) -> str:
    """Return the figure as an `<svg>` element."""
    drawing = io.StringIO()
    with rc_context({"svg.fonttype": "none", "svg.hashsalt": "kvctl"}), warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Glyph .* missing")  # The browser renders the text.
        figure.savefig(drawing, format="svg", metadata={"Date": None})
    text = drawing.getvalue()
    return text[text.index("<svg") :]


def draw_faults(
    axes: Axes, faults: tuple[Fault, ...], end_s: float, *, unit_s: float = 1.0, start_s: float = 0
) -> None:
    """Draw faults as bands colored by kind, at x = (seconds - `start_s`) / `unit_s`."""
    kinds = list(dict.fromkeys(fault.kind for fault in faults))
    labeled: set[str] = set()
    for fault in faults:
        began_s = fault.began_ns / NS_PER_S
        ended_s = end_s if fault.ended_ns is None else fault.ended_ns / NS_PER_S
        axes.axvspan(
            (began_s - start_s) / unit_s,
            (ended_s - start_s) / unit_s,
            color=BAND_COLORS[kinds.index(fault.kind) % len(BAND_COLORS)],
            alpha=0.6,
            linewidth=0,
            label=None if fault.kind in labeled else fault.kind,
        )
        labeled.add(fault.kind)


def hide_frame(axes: Axes) -> None:
    """Hide the top and right borders, which have no scale."""
    for side in ("top", "right"):
        axes.spines[side].set_visible(False)


DOTS_MAX = 2000
"""The maximum number of dots for each unsuccessful outcome. Larger sets are sampled evenly."""
BUCKETS = 120
"""The maximum number of time intervals."""


def plot_run(history: History) -> str:
    """Return the latency and throughput plots, on a shared time axis, as an `<svg>` element."""
    completed = [op for op in history.operations if op.completed_ns is not None and not op.final]
    end_s = max(map(_end_s, completed), default=1.0)
    width_s = max(end_s / BUCKETS, 0.1)
    figure = Figure(figsize=(10, 5), layout="constrained")
    latency, throughput = figure.subplots(2, 1, sharex=True, height_ratios=(3, 2))
    for axes in (latency, throughput):
        draw_faults(axes, history.faults, end_s)
        hide_frame(axes)
    _plot_latency(latency, completed, width_s)
    ends_s = [[_end_s(op) for op in completed if op.outcome is outcome] for outcome in Outcome]
    throughput.hist(
        ends_s,
        bins=numpy.arange(0, end_s + width_s, width_s).tolist(),
        weights=[[1 / width_s] * len(times_s) for times_s in ends_s],
        stacked=True,
        color=[COLORS[outcome] for outcome in Outcome],
    )
    throughput.set_ylabel("operations per second")
    throughput.set_xlim(0, end_s)
    throughput.set_xlabel("time (s)")
    return render_svg(figure)


def _plot_latency(axes: Axes, completed: list[Operation], width_s: float) -> None:
    """Plot latency percentiles for successful operations, and a dot for each other operation."""
    buckets: defaultdict[int, list[float]] = defaultdict(list)
    for op in completed:
        if op.outcome is Outcome.OK:
            buckets[int(_end_s(op) / width_s)].append(_latency_ms(op))
    midpoints_s = [(number + 0.5) * width_s for number in sorted(buckets)]
    for percent, style in ((50, "-"), (99, ":")) if buckets else ():
        heights = [float(numpy.percentile(buckets[number], percent)) for number in sorted(buckets)]
        axes.plot(midpoints_s, heights, style, color=COLORS["ok"], label=f"p{percent} (ok)")
    for outcome in (Outcome.FAIL, Outcome.INFO):
        sample = [op for op in completed if op.outcome is outcome]
        sample = sample[:: len(sample) // DOTS_MAX + 1]
        if sample:
            heights = [max(_latency_ms(op), 0.01) for op in sample]
            axes.plot(
                list(map(_end_s, sample)), heights, ".", color=COLORS[outcome], label=str(outcome)
            )
    axes.set_yscale("log")
    axes.set_ylabel("latency (ms)")
    if axes.get_legend_handles_labels()[0]:
        # A fault's name is not math markup, although the labels of the logarithmic axis are.
        with rc_context({"text.parse_math": False}):
            axes.legend(loc="upper left", bbox_to_anchor=(1.0, 1.0), frameon=False)


def _end_s(operation: Operation) -> float:
    return (operation.completed_ns or 0) / NS_PER_S


def _latency_ms(operation: Operation) -> float:
    return ((operation.completed_ns or 0) - operation.invoked_ns) / 1e6
