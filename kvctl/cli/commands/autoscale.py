"""`kvctl autoscale`: control the autoscaler, which adds and removes nodes based on load."""

from collections.abc import Iterator
from typing import Annotated

import msgspec

from kvctl.cli.context import Invocation
from kvctl.cli.parameters import Between
from kvctl.cli.registration import command, prechecks
from kvctl.cluster.config.value_check import check_values
from kvctl.cluster.lifecycle.sidecars import autoscale_document
from kvctl.cluster.state.autoscale import AutoscaleDocument, read_state
from kvctl.engine.capabilities import BuiltinOnly
from kvctl.engine.roles import Settings
from kvctl.terminal.output import OutputFormat, Table
from kvctl.text.durations import format_duration
from kvctl_node.advice import Advice

GROUP_HELP = """\
Load is a percentage of the cluster's capacity. A node is at 100% when it handles
`autoscale.ops_per_s` client requests per second (default: 5000, multiplied by the node's capacity),
uses 80% of a CPU core, or stores `autoscale.disk_bytes` (default: no limit), whichever comes first.
The cluster's load is the capacity-weighted average, smoothed over time. To make light traffic, such
as the dashboard's, trigger scaling, run `kvctl config set autoscale.ops_per_s=3`.

Scaling is blocked while the host's CPU usage is at least `autoscale.host_cpu_max` (default: 90%).
Run `kvctl demo autoscale` to watch a node join and leave."""


@command("on", needs=BuiltinOnly("autoscaling"))
def on(
    run: Invocation,
    *,
    min: Annotated[int | None, "Minimum number of nodes.", Between(1)] = None,
    max: Annotated[int | None, "Maximum number of nodes.", Between(1)] = None,
    high: Annotated[
        int | None,
        "PERCENT",
        "Upper load threshold. A node is added when the load stays above it for one minute.",
    ] = None,
    low: Annotated[
        int | None,
        "PERCENT",
        "Lower load threshold. A node is removed when the load stays below it for five minutes.",
    ] = None,
    dry_run: Annotated[bool, "Report scaling decisions without adding or removing nodes."] = False,
) -> None:
    """Enable autoscaling, which adds or removes one node at a time based on load.

    Options that you omit keep their current values. The autoscaler only removes nodes that it
    added. Load is measured against `autoscale.ops_per_s`; see `kvctl autoscale --help`.

    Examples:
      kvctl autoscale on --min 3 --max 8    keep between three and eight nodes
      kvctl autoscale on --dry-run          only report the decisions
    """
    given = {"min": min, "max": max, "high": high, "low": low, "enabled": True, "dry_run": dry_run}
    changes = {f"autoscale.{name}": value for name, value in given.items()}
    Settings.of(run.engine).change_settings(changes)
    if not run.out.is_silent:
        status(run)


@prechecks(on)
def _precheck(min: int | None, max: int | None, high: int | None, low: int | None) -> None:
    given = {"min": min, "max": max, "high": high, "low": low}
    check_values({f"autoscale.{name}": value for name, value in given.items() if value is not None})


@command("off", needs=BuiltinOnly("autoscaling"))
def off(run: Invocation) -> None:
    """Disable autoscaling and keep the current nodes.

    Examples:
      kvctl autoscale off
    """
    Settings.of(run.engine).change_settings({"autoscale.enabled": False})
    run.out.note_if_table("autoscaling is off; the current nodes stay in the cluster")


@command("status", needs=BuiltinOnly("autoscaling"))
def status(run: Invocation) -> None:
    """Show the current load, the next step and anything that blocks scaling.

    Examples:
      kvctl autoscale status
    """
    directory, config = run.builtin().open()
    document = autoscale_document(directory, config)
    if run.out.format is OutputFormat.TABLE:
        for sentence in _status_lines(document):
            run.out.wrapped_line(run.with_cluster_option(sentence))
    else:
        fields = msgspec.structs.asdict(document)
        rows = [(name, _format_field(value)) for name, value in fields.items()]
        run.out.result(document, Table(("AUTOSCALING", ""), rows))
    # The latest sample may predate the removal of the limit.
    is_held = document.host_cpu_max > 0 and read_state(directory).is_held_by_cpu
    if document.enabled and is_held and not run.out.is_json:
        run.out.note(
            Advice(
                "hint: run {} to lift the CPU limit", ("config", "set", "autoscale.host_cpu_max=0")
            )
        )


def _status_lines(state: AutoscaleDocument) -> Iterator[str]:
    """Yield the autoscaler's settings, its latest decision and anything that blocks scaling."""
    if not state.enabled:
        yield "autoscaling is off; run `kvctl autoscale on` to enable it"
        return
    yield (
        f"autoscaling is on: {state.min} to {state.max} nodes, scale out above {state.high}% "
        f"load, scale in below {state.low}%"
    )
    if state.dry_run:
        yield "dry run: scaling decisions are reported but not applied"
    if not state.running:
        yield "the autoscaler process is not running; run `kvctl up` to restart it"
    if state.added:
        yield f"nodes added by the autoscaler: {', '.join(state.added)}"
    if state.age_ms is None:
        yield "the autoscaler has not sampled the load yet"
        return
    yield f"last sample ({format_duration(round(state.age_ms / 1000))} ago): {state.why}"
    if state.next_step:
        yield f"next step: {state.next_step}"
    if state.blocked:
        yield f"scaling is blocked: {'; '.join(state.blocked)}"


def _format_field(value: object) -> str:
    if isinstance(value, tuple):
        return "; ".join(value) or "-"
    return "-" if value in ("", None) else str(value)
