"""Why a node does not respond, and the keys and commands that bring it back."""

from collections.abc import Iterable
from typing import NamedTuple

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.engine.problems import Problem, ProblemKind, Severity
from kvctl.text.node_names import format_names


class Outage(NamedTuple):
    """The cause of an outage, and the key and the command that end it, if any do."""

    reason: str
    """The state of the process, or "" if the `problems` say more."""
    key: str = ""
    verb: str = ""
    problems: tuple[Problem, ...] = ()


_OUTAGES = {
    ProcessStatus.DEAD: Outage("process exited", "R", "start"),
    ProcessStatus.STOPPED: Outage("stopped", "R", "start"),
    ProcessStatus.PAUSED: Outage("paused", "P", "resume"),
    ProcessStatus.RUNNING: Outage("running, but not responding", "R", "restart"),
}


def outage(view: ClusterView, name: str) -> Outage | None:
    """Return a node's outage, with the problems that `kvctl status` reports, or None."""
    node = view.nodes[name]
    if node.process is None or node.answers:
        return None
    known = _OUTAGES[node.process]
    problems = other_than_loss(view.warnings.get(name, ()))
    if not problems or node.process in (ProcessStatus.STOPPED, ProcessStatus.PAUSED):
        return known._replace(problems=problems)
    if any(problem.kind is ProblemKind.CANNOT_START for problem in problems):
        return Outage("", problems=problems)
    return known._replace(reason="", problems=problems)


def other_than_loss(problems: Iterable[Problem]) -> tuple[Problem, ...]:
    """Omit any data loss, for which the list of faults has a separate entry."""
    return tuple(problem for problem in problems if problem.severity is not Severity.DATA_LOSS)


def is_down(view: ClusterView, name: str) -> bool:
    """Return whether `name` is a node whose process has exited."""
    node = view.nodes.get(name)
    return node is not None and node.process in (ProcessStatus.DEAD, ProcessStatus.STOPPED)


def recovery_hint(view: ClusterView, *, one_node_per_command: bool = False) -> str:
    """Explain how to bring back the nodes that are down or paused, or return "" if none is.

    The hint gives commands rather than keys, because it stays while the selection moves.
    """
    verbs = {name: found.verb for name in view.nodes if (found := outage(view, name))}
    hints = []
    for state, verb in (("down", "start"), ("paused", "resume")):
        if names := [name for name in verbs if verbs[name] == verb]:
            operands = names if one_node_per_command else [" ".join(names)]
            commands = ", ".join(f"`:{verb} {operand}`" for operand in operands)
            subject = f"{format_names(names)} {'is' if len(names) == 1 else 'are'}"
            hints.append(f"{subject} {state}: type {commands}")
    return "; ".join(hints)
