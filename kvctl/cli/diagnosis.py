"""Hints for failed requests, which name what is wrong with the cluster and how to fix it."""

# ruff: noqa: PLC0415 - every command loads this module, but only a failed one assesses the cluster

from __future__ import annotations

from collections.abc import Mapping

from kvctl.engine.base import Engine
from kvctl.engine.capabilities import Capability
from kvctl.errors import NO_RESPONSE_HINT, ClusterUnreachableError
from kvctl.text.command_hints import Remedy, kvctl_command
from kvctl_node.errors import UNREACHABLE_HINT, StoreError

POLL_TIMEOUT_S = 0.5


def diagnose_unreachable(engine: Engine, error: ClusterUnreachableError) -> ClusterUnreachableError:
    """Return a more specific error if the cluster or node turns out not to be running.

    Otherwise return `error` unchanged.
    """
    try:
        running = engine.running_nodes()
        if running is None:
            return error
        names = engine.config.names
    except StoreError:
        return error
    if not running:
        return ClusterUnreachableError(
            f"cluster {engine.name!r} is not running", hint=Remedy("run {} to start it", ("up",))
        )
    if len(error._nodes) == 1 and (node := error._nodes[0]) in names and node not in running:
        return ClusterUnreachableError(
            f"{node} is not running", hint=Remedy("run {} to start it", ("start", node))
        )
    return error


def name_the_cause(engine: Engine, error: StoreError) -> None:
    """If an error's hint only refers the user to `kvctl status`, put its findings there instead."""
    referral = next(filter(error.hint.startswith, (UNREACHABLE_HINT, NO_RESPONSE_HINT)), "")
    if not referral or Capability.STATUS not in engine.capabilities:
        return
    try:
        advice = _advice(engine)
    except StoreError:
        return  # The request's own error matters more, and its hint leads to this one.
    if advice:
        error.hint = advice + error.hint.removeprefix(referral)


def _advice(engine: Engine) -> str:
    from kvctl.health.checks import find_symptoms
    from kvctl.health.status_report import assess_status

    status = engine.status(timeout_s=POLL_TIMEOUT_S)
    assessment = assess_status(status, engine.config)
    symptoms = find_symptoms(assessment)
    if not symptoms:
        return ""
    commands = revival_commands(assessment.evidence.states)
    remedies = [" and ".join(commands)] if commands else []
    if status.in_force:
        remedies.append("`kvctl faults` to list the active faults")
    return f"{'; '.join(symptoms)}; run {', or '.join(remedies) or '`kvctl status` for details'}"


def revival_commands(states: Mapping[str, str]) -> list[str]:
    """Return the commands, in backticks, that bring back the nodes that are down or paused."""
    from kvctl.engine.reports import DEAD, PAUSED, STOPPED

    commands = []
    for command, outages in (("start", (DEAD, STOPPED)), ("resume", (PAUSED,))):
        if names := [name for name, state in states.items() if state in outages]:
            commands.append(f"`{kvctl_command(command, *names)}`")
    return commands
