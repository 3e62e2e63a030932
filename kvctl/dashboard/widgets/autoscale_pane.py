"""The autoscaler's state: the load against its thresholds, and its next step."""

from rich.text import Text

from kvctl.cluster.state.autoscale import AutoscaleDocument
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets.glyphs import BAD, DIM, EMPTY, FULL, OK, SEPARATOR, WARN
from kvctl.dashboard.widgets.node_rows import format_age
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice

GAUGE_WIDTH = 25


def autoscale_lines(status: AutoscaleDocument, node_count: int, shell: ShellCommands) -> list[Text]:
    """Describe the autoscaler in at most four lines."""
    summary = Text.assemble(
        "autoscaling is ",
        ("on", f"bold {OK}"),
        (" (dry run)" if status.dry_run else "", WARN),
        f": {pluralize(node_count, 'node')}, min {status.min}, max {status.max}",
    )
    if not status.running:
        remedy = Advice.join(
            "the autoscaler is not running", Advice("run {} to restart it", ("up",))
        )
        return [summary, Text(shell.advice(remedy), BAD)]
    if status.age_ms is None:
        return [summary, Text("the autoscaler has not sampled the load yet", DIM)]
    summary.append(f"; sampled {format_age(max(0, status.age_ms))} ago", DIM)
    # An old recording lacks the next step.
    lines = [summary, _gauge(status), Text.assemble(("next ", DIM), status.next_step or "unknown")]
    if status.blocked:
        lines.append(Text(shell.prose(f"blocked: {'; '.join(status.blocked)}"), WARN))
    return lines


def _gauge(status: AutoscaleDocument) -> Text:
    """Draw the load as a bar from 0 to 100%, with a mark at each threshold."""
    percent = status.load * 100
    if percent > status.high:
        color = BAD
    elif percent < status.low:
        color = WARN
    else:
        color = OK
    marks = {round(threshold * GAUGE_WIDTH / 100) for threshold in (status.low, status.high)}
    gauge = Text.assemble(("load ", DIM), (f"{status.load:.0%} ".ljust(5), f"bold {color}"))
    for cell in range(GAUGE_WIDTH):
        is_filled = cell + 0.5 <= status.load * GAUGE_WIDTH
        if is_filled:
            gauge.append(FULL, color)
        else:
            gauge.append(EMPTY, DIM)
        if cell + 1 in marks:
            gauge.append(SEPARATOR, "bold")
    return gauge.append(f" scale in below {status.low}%, out above {status.high}%", DIM)
