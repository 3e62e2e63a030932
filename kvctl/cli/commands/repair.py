"""`kvctl repair`: synchronize replicas through anti-entropy exchanges."""

from typing import Annotated

from msgspec.structs import replace

from kvctl.cli.context import Invocation
from kvctl.cli.options import Explain, complete_dcs, known_nodes
from kvctl.cli.parameters import Names
from kvctl.cli.registration import command, prechecks
from kvctl.cli.render.exchanges import (
    EXCHANGE_COLUMNS,
    exchange_table,
    explain_exchanges,
    summarize_exchanges,
    warn_if_interrupted,
)
from kvctl.cluster.repair_sessions import check_repair_scope
from kvctl.engine.repair_progress import (
    INDICATOR_DELAY_S,
    RepairProgress,
    exchange_progress,
    show_slowest,
)
from kvctl.engine.reports import Rows
from kvctl.engine.roles import Repair
from kvctl.errors import ExitCode
from kvctl.schemas.replication import RangeComparison, RepairDocument
from kvctl.terminal.output import OutputFormat, format_row
from kvctl.terminal.progress import delayed_progress
from kvctl_node.advice import Advice
from kvctl_node.config.sections import RepairConfig
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import ComparisonRow


@command("repair", needs=Repair, ignore_broken_pipe=True)
def repair(
    run: Invocation,
    nodes: Annotated[
        Names, "NODE", "Nodes to repair against all peers (default: all).", known_nodes
    ] = (),
    *,
    dc: Annotated[str, "DC", "Data center to bring up to date.", complete_dcs] = "",
    watch: Annotated[bool, "Show the progress of each pair of nodes."] = False,
    explain: Explain = False,
) -> ExitCode:
    """Run anti-entropy repair to synchronize replicas.

    Waits until the repair finishes, and shows the keys repaired, their estimated total, the rate
    and the time left on a terminal. Exits with code 1 if the repair of any pair of nodes was
    interrupted. With --dc, each token range is compared only once with each remote data center.

    Examples:
      kvctl repair              repair every pair of nodes
      kvctl repair n3           repair n3 against every other node
      kvctl repair --dc b       bring data center b up to date
      kvctl repair --watch      show the progress of each pair
    """
    _reject_hold_or_release(run, nodes)
    engine = Repair.of(run.engine)
    shown: list[ComparisonRow] = []

    def show_progress(progress: Rows) -> None:
        """Show the repair's progress.

        The `table` format redraws the table. Other formats print a line for each pair of nodes
        whose progress changed.
        """
        rows = list(progress.values())
        untimed = [replace(row, elapsed_ms=0, keys_per_s=0) for row in rows]
        changed = [row for row, counts in zip(rows, untimed, strict=True) if counts not in shown]
        shown[:] = untimed
        if changed and run.out.format is OutputFormat.TABLE:
            run.out.clear_screen()
            run.out.result(RepairDocument(pairs=tuple(rows)), exchange_table(run, rows))
            for overall in _overall_progress(progress):
                run.out.note(str(overall))
            return
        for row in changed:
            run.out.item(row, "\t".join(format_row(row, EXCHANGE_COLUMNS)))

    with delayed_progress(INDICATOR_DELAY_S, enabled=not run.out.quiet) as show:

        def show_overall(progress: Rows) -> None:
            show_slowest(_overall_progress(progress), show)

        report = show_progress if watch else show_overall
        rows = engine.repair(*nodes, dc=dc, timeout_s=run.options.timeout, on_progress=report)
    if explain:
        run.out.explain(summarize_exchanges(rows))
    if not watch:
        run.out.action_result(RepairDocument(pairs=rows), exchange_table(run, rows), rows)
    if explain:
        run.out.explain(explain_exchanges(rows))
    return warn_if_interrupted(run, rows)


@prechecks(repair)
def _precheck(nodes: Names, dc: str) -> None:
    check_repair_scope(nodes, dc)


def _reject_hold_or_release(run: Invocation, nodes: Names) -> None:
    """Explain how to pause background repair, for a guess based on `hints hold`."""
    if not nodes or nodes[0] not in ("hold", "release") or nodes[0] in run.engine.config.names:
        return
    interval_ms = 0 if nodes[0] == "hold" else RepairConfig().compare_interval_ms
    raise InvalidRequestError(
        f"unknown node {nodes[0]!r}",
        hint=Advice(
            "to turn background repair {state}, run {}, and then {}",
            ("config", "set", f"repair.compare_interval_ms={interval_ms}"),
            ("restart", "--all", "--rolling"),
            state="on" if interval_ms else "off",
        ),
    )


def _overall_progress(progress: Rows) -> list[RepairProgress]:
    """Return the progress of all pairs together, or nothing if the engine does not count keys."""
    rows = [row for row in progress.values() if not isinstance(row, RangeComparison)]
    return [exchange_progress(rows)] if rows else []
