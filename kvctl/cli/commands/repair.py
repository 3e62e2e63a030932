"""Anti-entropy commands: `merkle` and `repair`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Annotated

from msgspec.structs import replace

from kvctl.analysis.merkle_diff import KeyDiff, Pair, TreeLevel, TreePosition
from kvctl.analysis.merkle_lookup import fetch_level
from kvctl.cli.context import Invocation
from kvctl.cli.options import Explain, complete_dcs, known_nodes
from kvctl.cli.parameters import Between, Names
from kvctl.cli.registration import command
from kvctl.cli.render.explain import explain_exchanges
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.engine.capabilities import Capability
from kvctl.engine.repair_progress import (
    INDICATOR_DELAY_S,
    RepairProgress,
    exchange_progress,
    show_slowest,
)
from kvctl.engine.reports import Rows
from kvctl.errors import ExitCode
from kvctl.schemas.replication import RangeComparison, RepairDocument
from kvctl.terminal.output import Columns, OutputFormat, Table, escape_line, format_row
from kvctl.terminal.progress import delayed_progress
from kvctl_node.protocol.admin_messages import ComparisonRow

EXPLAINED_KEYS_MAX = 5
"""The maximum number of differing keys to explain. Only the first gets its full tree path."""
_EXCHANGE_COLUMNS: Columns = {
    "A": "a",
    "B": "b",
    ">RANGES": "partitions",
    ">LEAVES DIFFER": "leaves_differing",
    ">KEYS DIFFER": "keys_differing",
    ">REPAIRED": "keys_repaired",
    ">BYTES": "bytes",
    ">FULL COPY": "full_copy_bytes",
    "STATE": "state",
    "LEVEL": "level",
}


@command("merkle", needs=Capability.REPAIR)
def merkle(
    run: Invocation,
    one: Annotated[str, "NODE", "Node that runs the comparison.", known_nodes],
    other: Annotated[str, "NODE", "Node to compare with the first node.", known_nodes],
    *,
    partition: Annotated[int | None, "P", "Compare only this token range.", Between(0)] = None,
    check: Annotated[bool, "Exit with code 1 if the nodes differ."] = False,
    explain: Explain = False,
) -> ExitCode:
    """Compare two nodes' Merkle trees without repairing them.

    Examples:
      kvctl merkle n1 n2                   count the keys that differ
      kvctl merkle n1 n2 --partition 17    compare all leaves of one token range
      kvctl merkle n1 n2 --check           exit with code 1 if the nodes differ
      kvctl merkle n1 n2 --explain         show how differing keys are found
    """
    row = run.engine.compare(one, other, partition, timeout_s=run.wait_timeout_s)
    run.out.ignore_broken_pipe = check  # The exit code is the result.
    rows = [] if row is None else [row]
    run.out.result(row or ComparisonRow(a=one, b=other, state="equal"), _exchange_table(run, rows))
    if row is None:
        run.out.note(f"{one} and {other} have no token ranges in common")
    if explain:
        run.out.explain(explain_exchanges(rows))
        if row is not None and row.keys_differing:
            with run.builtin().admin_client() as nodes:
                run.out.explain(explain_differing_keys(nodes, (one, other), partition))
    code = _warn_if_interrupted(run, rows)
    differs = row is not None and (row.keys_differing or row.state == "different")
    return ExitCode.NO if check and differs else code


@command("repair", needs=Capability.REPAIR, ignore_broken_pipe=True)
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
            run.out.result(RepairDocument(pairs=tuple(rows)), _exchange_table(run, rows))
            for overall in _overall_progress(progress):
                run.out.note(str(overall))
            return
        for row in changed:
            run.out.item(row, "\t".join(format_row(row, _EXCHANGE_COLUMNS)))

    with delayed_progress(INDICATOR_DELAY_S, enabled=not run.out.quiet) as show:

        def show_overall(progress: Rows) -> None:
            show_slowest(_overall_progress(progress), show)

        report = show_progress if watch else show_overall
        rows = run.engine.repair(*nodes, dc=dc, timeout_s=run.options.timeout, on_progress=report)
    if not watch:
        run.out.action_result(RepairDocument(pairs=rows), _exchange_table(run, rows), rows)
    if explain:
        run.out.explain(explain_exchanges(rows))
    return _warn_if_interrupted(run, rows)


def _overall_progress(progress: Rows) -> list[RepairProgress]:
    """Return the progress of all pairs together, or nothing if the engine does not count keys."""
    rows = [row for row in progress.values() if not isinstance(row, RangeComparison)]
    return [exchange_progress(rows)] if rows else []


def _exchange_table(run: Invocation, rows: Iterable[ComparisonRow]) -> Table:
    """Return a table with one row per pair of nodes.

    To save width, the `table` format omits the LEVEL column unless an exchange is unfinished.
    """
    rows, columns = list(rows), dict(_EXCHANGE_COLUMNS)
    if run.out.format is OutputFormat.TABLE and all(row.level in ("", "done") for row in rows):
        del columns["LEVEL"]
    return Table.from_items(rows, columns)


def _warn_if_interrupted(run: Invocation, rows: Iterable[ComparisonRow]) -> ExitCode:
    interrupted = [row for row in rows if row.state == "interrupted"]
    for row in interrupted:
        run.out.warn(f"comparison of {row.a} and {row.b} was interrupted: {row.reason}")
    return ExitCode.NO if interrupted else ExitCode.DONE


def explain_differing_keys(nodes: AdminClient, pair: Pair, partition: int | None) -> Iterator[str]:
    """Explain how the Merkle trees lead to the first key that differs between two nodes.

    Also show the vector clocks of the first few differing keys. Yield nothing if the nodes have
    converged in the meantime.
    """
    start = TreePosition(pair)
    if partition is not None:
        start = TreePosition(pair, TreeLevel.LEAVES, partition)
    found = list(islice(_find_differing_keys(nodes, start), EXPLAINED_KEYS_MAX + 1))
    for index, (position, key) in enumerate(found[:EXPLAINED_KEYS_MAX]):
        name = escape_line(key.key.encode())
        if index == 0:
            steps = " > ".join([*position.path, f"key {name}"])
            yield f"The comparison found {name} by following the hashes that differ: {steps}."
        for node, clock in zip(pair, key.clocks, strict=True):
            if clock:
                yield f"On {node}, the vector clock of key {name} is {clock}."
            else:
                yield f"{node} does not have key {name}."
    if len(found) > EXPLAINED_KEYS_MAX:
        yield "More keys differ; run `kvctl repair` to synchronize them all."


def _find_differing_keys(
    nodes: AdminClient, position: TreePosition
) -> Iterator[tuple[TreePosition, KeyDiff]]:
    """Yield each differing key under a Merkle tree position, together with its leaf."""
    subtree = fetch_level(nodes, position)  # The comparison has already reported any errors.
    yield from ((position, key) for key in subtree.keys if not key.is_equal)
    for child in subtree.children:
        child_position = position.descend(child.number)
        if not child.is_equal and child_position is not None:
            yield from _find_differing_keys(nodes, child_position)
