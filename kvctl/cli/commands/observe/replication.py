"""How replicas come together: hints and their handoff, Merkle comparison, repair."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Annotated, Literal

from kvctl.cli.commands.observe.explanations import explain_hints, explain_pairs
from kvctl.cli.invocation import Invocation, command
from kvctl.cli.options import Explain, known_centers, known_nodes
from kvctl.cli.parameters import Between, Names
from kvctl.cluster.observe.node_commands import NodeCommands
from kvctl.cluster.replicas.comparisons import Rows
from kvctl.dashboard.view.feeds.merkle_lookup import look_into
from kvctl.dashboard.view.questions.merkle_descent import KeySeen, Level, Pair, TreePosition
from kvctl.errors import ExitCode
from kvctl.output.documents.replication import HintsDocument, RepairDocument
from kvctl.output.terminal.output import Columns, OutputFormat, Table, cells_of, one_line
from kvctl.output.text.durations import format_duration
from kvctl_node.protocol.admin_messages import ComparisonRow

KEYS_NAMED = 5
"""Keys that differ and are named; of the first the whole way to it is told."""
_COMPARISON: Columns = {
    "A": "a",
    "B": "b",
    ">PARTITIONS": "partitions",
    ">LEAVES DIFFER": "leaves_differing",
    ">KEYS DIFFER": "keys_differing",
    ">REPAIRED": "keys_repaired",
    ">BYTES": "bytes",
    ">FULL COPY": "full_copy_bytes",
    "STATE": "state",
    "LEVEL": "level",
}
_HINTS: Columns = {
    "HOLDER": "holder",
    "TARGET": "target",
    ">HINTS": "count",
    ">BYTES": "bytes",
    ">OLDEST": lambda queue: format_duration(queue.oldest_ms / 1000),
    ">DELIVERED": "delivered",
    "STATE": lambda queue: "held" if queue.held else "",
}

# ------------------------------------------------------------------ hints


@command("hints", goes_on=True)
def hints(
    run: Invocation,
    action: Annotated[
        Literal["hold", "release"] | None, "[hold|release]", "Stop delivery, or resume it."
    ] = None,
    *,
    explain: Explain = False,
) -> None:
    """Show the hints stored for unreachable nodes.

    HOLDER stands in for TARGET and pushes them there when it is back. A hold lasts until release,
    or until the node restarts.

    Examples:
      kvctl hints             what waits where for whom
      kvctl hints hold        deliver nothing for now, to look at it
      kvctl hints release     deliver again
    """
    replicas = run.cluster().replicas
    document = replicas.hints() if action is None else replicas.hold_hints(action == "hold")
    _show_hints(run, document, is_asked_for=action is None)
    if action is not None:
        is_held = "delivery is held until kvctl hints release."
        run.out.told(is_held if action == "hold" else "hints are delivered again.")
    if explain:
        run.out.explain(explain_hints(document))
    if document.silent:
        run.out.warn(
            f"no answer from {', '.join(document.silent)}: what is kept there is not shown."
        )


@command("handoff", goes_on=True)
def handoff(
    run: Invocation,
    nodes: Annotated[Names, "NODE", "The holders that push (default: all).", known_nodes] = (),
) -> ExitCode:
    """Deliver pending hints now and wait until none remain.

    Ends with 1 and says what is left when it cannot be delivered: the target is away, or delivery
    is held.

    Examples:
      kvctl handoff
      kvctl handoff n4
    """
    left = run.cluster().replicas.push_hints(*nodes, timeout_s=run.wait_timeout_s)
    _show_hints(run, left, is_asked_for=False)
    if left.silent:
        run.out.warn(f"no answer from {', '.join(left.silent)}: what is kept there stays there.")
    if left.queues:
        words = "; ".join(
            f"{one.count} from {one.holder} for {one.target}{' (held)' if one.held else ''}"
            for one in left.queues
        )
        run.out.warn(
            f"not delivered: {words}.",
            hint="kvctl gossip shows who is away; kvctl hints release ends a hold.",
        )
    return ExitCode.NO if left.queues or left.silent else ExitCode.DONE


def _show_hints(run: Invocation, document: HintsDocument, *, is_asked_for: bool) -> None:
    show = run.out.result if is_asked_for else run.out.done
    show(document, Table.of(document.queues, _HINTS), document.queues)
    if not document.queues:
        run.out.told("no hints.")
    if document.dropped:
        run.out.note(f"{document.dropped} hints were dropped; kvctl repair does their work.")


# ------------------------------------------------------------------ Merkle trees


@command("merkle")
def merkle(
    run: Invocation,
    one: Annotated[str, "NODE", "The node that asks.", known_nodes],
    other: Annotated[str, "NODE", "The one it asks.", known_nodes],
    *,
    partition: Annotated[int | None, "P", "Only this partition.", Between(0)] = None,
    check: Annotated[bool, "Exit with 1 if they differ."] = False,
    explain: Explain = False,
) -> ExitCode:
    """Compare two nodes' Merkle trees without repairing them.

    Examples:
      kvctl merkle n1 n2                   how far apart are they
      kvctl merkle n1 n2 --partition 17    only one partition, with all leaves
      kvctl merkle n1 n2 --check           exit code 1 if they differ
      kvctl merkle n1 n2 --explain         which keys differ, and how that was found
    """
    cluster = run.cluster()
    row = cluster.replicas.compare(one, other, partition, timeout_s=run.wait_timeout_s)
    run.out.goes_on = check  # the exit code is what was asked for
    rows = [] if row is None else [row]
    run.out.result(row or ComparisonRow(a=one, b=other, state="equal"), _compared(run, rows))
    if row is None:
        run.out.note(f"{one} and {other} share no partition.")
    if explain:
        run.out.explain(explain_pairs(rows))
        if row is not None and row.keys_differing:
            with cluster.asking() as nodes:
                run.out.explain(explain_way(nodes, (one, other), partition))
    code = _warn_of_interrupted(run, rows)
    return ExitCode.NO if check and row is not None and row.keys_differing else code


@command("repair", goes_on=True)
def repair(
    run: Invocation,
    nodes: Annotated[Names, "NODE", "Only these, with all others.", known_nodes] = (),
    *,
    dc: Annotated[str, "DC", "Bring to this data center all that it lacks.", known_centers] = "",
    watch: Annotated[bool, "Show how far each pair is."] = False,
    explain: Explain = False,
) -> ExitCode:
    """Run anti-entropy repair to synchronize replicas.

    Returns when it is done. Ends with 1 if a pair was interrupted.

    Examples:
      kvctl repair              every pair of nodes
      kvctl repair n3           n3 with every other node
      kvctl repair --dc b       what the data center b lacks, once over each link
      kvctl repair --watch      with the progress of each pair
    """
    shown: list[ComparisonRow] = []

    def show_progress(progress: Rows) -> None:
        """On a terminal the table again; elsewhere a line for each pair that got further."""
        rows = list(progress.values())
        changed = [row for row in rows if row not in shown]
        shown[:] = rows
        if changed and run.out.format is OutputFormat.TABLE:
            run.out.clear_screen()
            run.out.result(RepairDocument(pairs=tuple(rows)), _compared(run, rows))
            return
        for row in changed:
            run.out.item(row, "\t".join(cells_of(row, _COMPARISON)))

    rows = run.cluster().replicas.repair(
        *nodes,
        dc=dc,
        timeout_s=run.options.timeout,
        on_progress=show_progress if watch else lambda _: None,
    )
    if not watch:
        run.out.done(RepairDocument(pairs=rows), _compared(run, rows), rows)
    if explain:
        run.out.explain(explain_pairs(rows))
    return _warn_of_interrupted(run, rows)


def _compared(run: Invocation, rows: Iterable[ComparisonRow]) -> Table:
    """The pairs as a table; on a terminal, which is narrow, without a level that is the last."""
    rows, columns = list(rows), dict(_COMPARISON)
    if run.out.format is OutputFormat.TABLE and all(row.level in ("", "done") for row in rows):
        del columns["LEVEL"]
    return Table.of(rows, columns)


def _warn_of_interrupted(run: Invocation, rows: Iterable[ComparisonRow]) -> ExitCode:
    interrupted = [row for row in rows if row.state == "interrupted"]
    for row in interrupted:
        run.out.warn(f"{row.a} and {row.b} were not compared: {row.reason}.")
    return ExitCode.NO if interrupted else ExitCode.DONE


def explain_way(nodes: NodeCommands, pair: Pair, partition: int | None) -> Iterator[str]:
    """The way to the first key that differs, and the next ones. Nothing if none does any more."""
    start = TreePosition(pair)
    if partition is not None:
        start = TreePosition(pair, Level.LEAVES, partition)
    found = list(islice(_differing(nodes, start), KEYS_NAMED + 1))
    for at, (place, key) in enumerate(found[:KEYS_NAMED]):
        name = one_line(key.key.encode())
        if at == 0:
            steps = " > ".join([*place.path, f"key {name}"])
            yield f"the way to {name}: {steps}; everywhere else the hashes are equal."
        held = [
            f"{node} has {f'the clock {clock}' if clock else 'no copy'}"
            for node, clock in zip(pair, key.clocks, strict=True)
        ]
        yield f"{name}: {', '.join(held)}."
    if len(found) > KEYS_NAMED:
        yield "more keys differ; kvctl repair merges them all."


def _differing(nodes: NodeCommands, place: TreePosition) -> Iterator[tuple[TreePosition, KeySeen]]:
    """Keys that differ below a place in the tree, and the leaves they are in."""
    seen = look_into(nodes, place)  # a problem was told with the comparison itself
    yield from ((place, key) for key in seen.keys if not key.is_equal)
    for child in seen.children:
        below = place.entered(child.number)
        if not child.is_equal and below is not None:
            yield from _differing(nodes, below)
