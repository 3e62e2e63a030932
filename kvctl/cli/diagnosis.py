"""Hints for failed requests, which name what is wrong with the cluster and how to fix it."""

# ruff: noqa: PLC0415 - several commands load this module, but only a failure needs an assessment

from collections.abc import Mapping
from contextlib import suppress

from kvctl.engine.base import Engine
from kvctl.errors import ClusterUnreachableError
from kvctl_node.advice import Advice, Hint, Referral, Words
from kvctl_node.errors import StoreError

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
            f"cluster {engine.name!r} is not running", hint=Advice("run {} to start it", ("up",))
        )
    if len(error.nodes) == 1 and (node := error.nodes[0]) in names and node not in running:
        return ClusterUnreachableError(
            f"{node} is not running", hint=Advice("run {} to start it", ("start", node))
        )
    return error


def name_the_cause(engine: Engine, error: StoreError) -> None:
    """If an error's hint only refers the user to `kvctl status`, put its findings there instead."""
    with suppress(StoreError):  # The request's own error matters more, and leads to this one.
        error.advice = _replace_referral(engine, error.advice)


def _replace_referral(engine: Engine, hint: Hint) -> Hint:
    if isinstance(hint, Advice) and hint.clauses:
        first, *others = hint.clauses
        return Advice.join(_replace_referral(engine, first), *others, separator=hint.wording)
    if isinstance(hint, Referral):
        return _findings(engine) or hint
    return hint


def _findings(engine: Engine) -> Hint:
    from kvctl.health.checks import find_symptoms
    from kvctl.health.status_report import assess_status

    status = engine.status(timeout_s=POLL_TIMEOUT_S)
    assessment = assess_status(status, engine.config)
    symptoms = "; ".join(find_symptoms(assessment))
    if not symptoms:
        return ""
    commands = revival_commands(assessment.evidence.states)
    choices = [" and ".join("{}" for _ in commands)] if commands else []
    if status.in_force:
        commands.append(("faults",))
        choices.append("{} to list the active faults")
    if not commands:
        return Advice.join(symptoms, Advice("run {} for details", ("status",)))
    return Advice.join(symptoms, Advice(f"run {', or '.join(choices)}", *commands))


def revival_commands(states: Mapping[str, str]) -> list[Words]:
    """Return the commands that bring back the nodes that are down or paused."""
    from kvctl.engine.reports import DEAD, PAUSED, STOPPED

    commands: list[Words] = []
    for command, outages in (("start", (DEAD, STOPPED)), ("resume", (PAUSED,))):
        if names := [name for name, state in states.items() if state in outages]:
            commands.append((command, *names))
    return commands
