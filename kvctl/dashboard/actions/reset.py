"""The action behind `:reset`, which ends every fault and outage, and keeps the data."""

from typing import TYPE_CHECKING

from kvctl.cli.context import WAIT_TIMEOUT_S
from kvctl.dashboard.actions.action import Action, ActionResult, OnProgress, Task

if TYPE_CHECKING:
    from kvctl.engine.base import Engine


def reset() -> Action:
    """Build an action that heals all faults, starts all nodes, and waits until they are ready."""

    def run(engine: "Engine", _: OnProgress) -> str:
        from kvctl.engine.restore_health import recover  # noqa: PLC0415 - fast startup

        report = recover(engine, timeout_s=WAIT_TIMEOUT_S)
        outcome = "the cluster is ready, with no faults; its data was kept"
        return "; ".join((outcome, *report.warnings))

    task = Task("resetting the cluster", run, locks_nodes=True, is_awaited=True)
    started = ActionResult(
        "healing all faults and starting all nodes",
        irreversible_reason="a reset cannot be reversed",
        task=task,
    )
    return Action(("reset",), lambda _: started)
