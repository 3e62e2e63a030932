"""`kvctl merkle`: compare two nodes' Merkle trees without repairing them."""

from collections.abc import Iterator
from itertools import islice
from typing import Annotated

from kvctl.analysis.merkle.merkle_diff import KeyDiff, Pair, TreeLevel, TreePosition
from kvctl.analysis.merkle.merkle_lookup import fetch_level
from kvctl.cli.context import Invocation
from kvctl.cli.options import Explain, known_nodes
from kvctl.cli.parameters import Between
from kvctl.cli.registration import command, prechecks
from kvctl.cli.render.exchanges import (
    exchange_table,
    explain_exchanges,
    summarize_exchanges,
    warn_if_interrupted,
)
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.repair_sessions import check_pair
from kvctl.engine.roles import Repair
from kvctl.errors import ExitCode
from kvctl.terminal.output import escape_line
from kvctl_node.protocol.admin_messages import ComparisonRow

EXPLAINED_KEYS_MAX = 5
"""The maximum number of differing keys to explain. Only the first gets its full tree path."""


@command("merkle", needs=Repair)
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

    A wiped node is rebuilt as soon as it starts, and a node that reconnects is repaired after five
    seconds. To see a difference, hold the hints, let a replica miss a write, and compare right
    after the heal, as in the last example.

    Examples:
      kvctl merkle n1 n2                   count the keys that differ
      kvctl merkle n1 n2 --partition 17    compare all leaves of one token range
      kvctl merkle n1 n2 --check           exit with code 1 if the nodes differ
      kvctl merkle n1 n2 --explain         show how differing keys are found
      kvctl hints hold && kvctl isolate n2 && kvctl put user:1 new --via n1
      kvctl heal && kvctl merkle n1 n2; kvctl hints release
    """
    row = Repair.of(run.engine).compare(one, other, partition, timeout_s=run.wait_timeout_s)
    run.out.ignore_broken_pipe = check  # The exit code is the result.
    rows = [] if row is None else [row]
    if explain:
        run.out.explain(summarize_exchanges(rows))
    run.out.result(row or ComparisonRow(a=one, b=other, state="equal"), exchange_table(run, rows))
    if row is None:
        run.out.note(f"{one} and {other} have no token ranges in common")
    if explain:
        if row is not None and row.keys_differing:
            with run.builtin().admin_client() as nodes:
                run.out.explain(explain_differing_keys(nodes, (one, other), partition))
        run.out.explain(explain_exchanges(rows))
    code = warn_if_interrupted(run, rows)
    differs = row is not None and (row.keys_differing or row.state == "different")
    return ExitCode.NO if check and differs else code


@prechecks(merkle)
def _precheck(one: str, other: str) -> None:
    check_pair(one, other)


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
            yield f"The differing hashes lead to {steps}."
        sides = (
            f"{node} has clock {clock}" if clock else f"{node} lacks it"
            for node, clock in zip(pair, key.clocks, strict=True)
        )
        yield f"  {name}: {', and '.join(sides)}"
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
