"""Replica synchronization commands: `hints`, `handoff`, `merkle` and `repair`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Annotated, Literal

from kvctl.analysis.merkle_diff import KeyDiff, Pair, TreeLevel, TreePosition
from kvctl.analysis.merkle_lookup import fetch_level
from kvctl.cli.context import Invocation, command
from kvctl.cli.options import Explain, complete_dcs, known_nodes
from kvctl.cli.parameters import Between, Names
from kvctl.cli.render.explain import explain_exchanges, explain_hints
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.engine.capabilities import Capability
from kvctl.engine.reports import Rows
from kvctl.errors import ExitCode
from kvctl.schemas.replication import HintFilesDocument, HintsDocument, RepairDocument
from kvctl.terminal.output import Columns, OutputFormat, Table, escape_line, format_row
from kvctl.text.durations import format_duration
from kvctl.text.plural import pluralize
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
_HINT_COLUMNS: Columns = {
    "HOLDER": "holder",
    "TARGET": "target",
    ">HINTS": "count",
    ">BYTES": "bytes",
    ">OLDEST": lambda queue: format_duration(queue.oldest_ms / 1000),
    ">DELIVERED": "delivered",
    "STATE": lambda queue: "held" if queue.held else "",
}
_HINT_FILE_COLUMNS: Columns = {
    "HOLDER": "holder",
    "TARGET": "target",
    ">HINTS": "count",
    ">FILES": "files",
    ">OLDEST": lambda queue: queue.files and format_duration(queue.oldest_ms / 1000),
}

# ------------------------------------------------------------------ hints


@command("hints", needs=Capability.HINTS, ignore_broken_pipe=True)
def hints(
    run: Invocation,
    action: Annotated[
        Literal["hold", "release"] | None,
        "[hold|release]",
        "`hold` pauses hint delivery and `release` resumes it.",
        Capability.HINT_CONTROL,
    ] = None,
    *,
    explain: Explain = False,
) -> None:
    """Show the hints stored for unreachable nodes.

    In each row, the HOLDER node stores writes that the TARGET node missed, and delivers them when
    the target is reachable again. If you pause delivery with `hold`, it stays paused until you use
    `release` or the holder restarts.

    Examples:
      kvctl hints             list pending hints by holder and target
      kvctl hints hold        pause delivery so that you can inspect the hints
      kvctl hints release     resume delivery
    """
    if action is None:
        document = run.engine.hints(timeout_s=run.options.timeout)
    else:
        document = run.engine.hold_hints(action == "hold")
    _show_hints(run, document, is_query=action is None)
    if action is not None:
        paused_note = "paused hint delivery; run `kvctl hints release` to resume it"
        run.out.note_if_table(paused_note if action == "hold" else "resumed hint delivery")
    if isinstance(document, HintFilesDocument) and not all(row.files for row in document.queues):
        run.out.note_if_table(
            "Cassandra does not list the newest hints for an unreachable node until it is back"
        )
    if explain and isinstance(document, HintsDocument):
        run.out.explain(explain_hints(document))
    if document.silent:
        run.out.warn(
            f"no response from {', '.join(document.silent)}; any hints stored there are not listed"
        )


@command("handoff", needs=Capability.HINT_CONTROL, ignore_broken_pipe=True)
def handoff(
    run: Invocation,
    nodes: Annotated[
        Names, "NODE", "Nodes that should deliver their stored hints (default: all).", known_nodes
    ] = (),
) -> ExitCode:
    """Deliver pending hints now and wait until none remain.

    If some hints cannot be delivered because their target is unreachable or delivery is paused,
    the command lists them and exits with code 1.

    Examples:
      kvctl handoff
      kvctl handoff n4
    """
    remaining = run.engine.deliver_hints(*nodes, timeout_s=run.wait_timeout_s)
    _show_hints(run, remaining, is_query=False)
    if remaining.silent:
        run.out.warn(
            f"no response from {', '.join(remaining.silent)}; "
            "any hints stored there were not delivered"
        )
    if remaining.queues:
        summary = "; ".join(
            f"{queue.count} from {queue.holder} to {queue.target}{' (held)' if queue.held else ''}"
            for queue in remaining.queues
        )
        run.out.warn(
            f"undelivered hints: {summary}",
            hint="run `kvctl gossip` to find unreachable nodes, "
            "or `kvctl hints release` if delivery is paused",
        )
    return ExitCode.NO if remaining.queues or remaining.silent else ExitCode.DONE


def _show_hints(
    run: Invocation, document: HintsDocument | HintFilesDocument, *, is_query: bool
) -> None:
    columns = _HINT_COLUMNS if isinstance(document, HintsDocument) else _HINT_FILE_COLUMNS
    show = run.out.result if is_query else run.out.action_result
    show(document, Table.from_items(document.queues, columns), document.queues)
    if not document.queues:
        run.out.note_if_table("no pending hints")
    if document.dropped:
        dropped = pluralize(document.dropped, "hint was", "hints were")
        run.out.note(f"{dropped} dropped; run `kvctl repair` to synchronize the replicas")


# ------------------------------------------------------------------ Merkle trees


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

    Waits until the repair finishes. Exits with code 1 if the repair of any pair of nodes was
    interrupted. With --dc, each token range is compared only once with each remote data center.

    Examples:
      kvctl repair              repair every pair of nodes
      kvctl repair n3           repair n3 against every other node
      kvctl repair --dc b       bring data center b up to date
      kvctl repair --watch      show progress
    """
    shown: list[ComparisonRow] = []

    def show_progress(progress: Rows) -> None:
        """Show the repair's progress.

        The `table` format redraws the table. Other formats print a line for each pair of nodes
        whose progress changed.
        """
        rows = list(progress.values())
        changed = [row for row in rows if row not in shown]
        shown[:] = rows
        if changed and run.out.format is OutputFormat.TABLE:
            run.out.clear_screen()
            run.out.result(RepairDocument(pairs=tuple(rows)), _exchange_table(run, rows))
            return
        for row in changed:
            run.out.item(row, "\t".join(format_row(row, _EXCHANGE_COLUMNS)))

    rows = run.engine.repair(
        *nodes,
        dc=dc,
        timeout_s=run.options.timeout,
        on_progress=show_progress if watch else lambda _: None,
    )
    if not watch:
        run.out.action_result(RepairDocument(pairs=rows), _exchange_table(run, rows), rows)
    if explain:
        run.out.explain(explain_exchanges(rows))
    return _warn_if_interrupted(run, rows)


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
