"""The progress bar of a rebuild, join or repair."""

from rich.text import Text

from kvctl.analysis.cluster_view.snapshot import Onset
from kvctl.dashboard.widgets.glyphs import BAD, DIM, EMPTY, FULL, OK, WARN
from kvctl.dashboard.widgets.node_rows import format_onset
from kvctl.engine.repair_progress import RepairProgress

_STYLES = {"running": WARN, "waiting": BAD, "finished": OK, "interrupted": DIM}
_BAR_WIDTH_MIN, _BAR_WIDTH_MAX = 6, 40
_TEXT_WIDTH = 74
"""The room that a line keeps for its text, so that the bar does not change size as it fills."""


def repair_style(repair: RepairProgress) -> str:
    """Return the color for the state of a repair."""
    return _STYLES[repair.state]


def progress_bar(repair: RepairProgress, width: int) -> Text:
    """Return a bar of `width` cells, which is full only once the repair has finished."""
    filled = int(repair.fraction * width)
    return Text.assemble((FULL * filled, repair_style(repair)), (EMPTY * (width - filled), DIM))


def describe_outcome(repair: RepairProgress, now_ms: int) -> str:
    """Say how a repair ended and when, as in `finished in 2s, 5s ago`."""
    age = format_onset(Onset(repair.ended_ms), now_ms) if repair.ended_ms else ""
    if repair.state == "interrupted":
        outcome = f"interrupted {age} ago" if age else "interrupted"
        # A node gives its reason in the present tense, but it may no longer be true.
        return f"{outcome} (at the time: {repair.note})" if repair.note else outcome
    outcome = f"{repair.amount} differed" if repair.kind == "comparison" else repair.outlook
    return f"{outcome}, {age} ago" if age else outcome


def past_repair_text(repair: RepairProgress, now_ms: int) -> str:
    """Describe a repair that has ended. It has no bar, which would suggest that all is well now."""
    outcome = describe_outcome(repair, now_ms)
    if repair.state == "finished" and repair.kind != "comparison":
        return f"{repair.title}: {repair.amount}, {outcome}"
    return f"{repair.title}: {outcome}"


def repair_line(repair: RepairProgress, now_ms: int, width: int) -> Text:
    """Describe a repair in one line: its title, a bar, the keys done, and the outlook."""
    if not repair.is_active:
        return Text(past_repair_text(repair, now_ms), DIM)
    bar = progress_bar(repair, min(_BAR_WIDTH_MAX, max(_BAR_WIDTH_MIN, width - _TEXT_WIDTH)))
    outlook = (repair.outlook, repair_style(repair))
    return Text.assemble((repair.title, "bold"), " ", bar, f" {repair.amount}, ", outlook)
