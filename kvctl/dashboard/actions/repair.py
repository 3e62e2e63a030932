"""Actions that compare and repair replicas."""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from kvctl.dashboard.actions.action import Action, ActionResult, OnProgress, Task
from kvctl.engine.roles import BackgroundWork, Repair
from kvctl.errors import KvctlError
from kvctl_node.advice import command_arguments

if TYPE_CHECKING:
    from kvctl.engine.base import Engine
    from kvctl.engine.reports import Rows
    from kvctl_node.protocol.admin_messages import ComparisonRow

COMPARISON_TIMEOUT_S = 300.0
_GROUP = "repair or comparison"


def compare(one: str, other: str) -> Action:
    """Build an action that compares two nodes' Merkle trees without repairing them."""
    pair = f"{one} and {other}"
    started = ActionResult(f"started comparing the Merkle trees of {pair}")

    def run(engine: "Engine", _: OnProgress) -> str:
        row = Repair.of(engine).compare(one, other, None, timeout_s=COMPARISON_TIMEOUT_S)
        if row is None:
            return f"{pair} have no token ranges in common"
        _check_completed([row], "comparison")
        if row.state == "equal":
            return f"{pair} have the same data"
        leaves = "leaf" if row.leaves_differing == 1 else "leaves"
        return f"{pair} differ in {row.leaves_differing:,} Merkle tree {leaves}"

    def perform(engine: "Engine") -> ActionResult:
        if not isinstance(engine, BackgroundWork):
            return started._replace(task=Task(f"comparing {pair}", run, group=_GROUP))
        engine.begin_comparison(one, other)
        return started

    return Action(command_arguments("merkle", [one, other]), perform)


def repair(names: Sequence[str]) -> Action:
    """Build an action that runs anti-entropy repair between the given nodes and their peers.

    If no nodes are given, the action repairs the entire cluster.
    """
    nodes = ", ".join(names) or "all nodes"
    started = ActionResult(f"started anti-entropy repair of {nodes}")

    def run(engine: "Engine", on_progress: OnProgress) -> str:
        def show(rows: "Rows") -> None:
            on_progress(next((row.level for row in rows.values() if not row.finished), ""))

        pairs = Repair.of(engine).repair(*names, dc="", timeout_s=None, on_progress=show)
        _check_completed(pairs, "repair")
        return f"finished the repair of {nodes}"

    task = Task(
        f"repairing {nodes}",
        run,
        group=_GROUP,
        quit_note=f"the repair of {nodes} may be incomplete",
        quit_hint=f"run `{' '.join(('kvctl repair', *names))}` to repeat it",
    )

    def perform(engine: "Engine") -> ActionResult:
        if not isinstance(engine, BackgroundWork):
            return started._replace(task=task)
        engine.begin_repair(*names)
        return started

    return Action(command_arguments("repair", names), perform)


def _check_completed(rows: "Iterable[ComparisonRow]", what: str) -> None:
    for row in rows:
        if row.state == "interrupted":
            raise KvctlError(f"the {what} was interrupted: {row.reason}")
