"""The problems of `kvctl status`, for a caller that has already polled the nodes."""

from collections.abc import Mapping
from pathlib import Path

from msgspec.structs import replace

from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.monitoring.gateway_health import failing_gateways
from kvctl.engine.base import EngineOptions
from kvctl.engine.problems import Problem, ProblemKind
from kvctl.engine.reports import NodeReply
from kvctl_node.errors import StoreError


def check_problems(
    name: str, home: Path | None, replies: Mapping[str, NodeReply]
) -> tuple[Problem, ...]:
    """Return the problems that `kvctl status` would report, or its error as a problem.

    The progress of a rebuild is left out, because it is outdated long before the next check.
    """
    engine = BuiltinEngine(EngineOptions(name, home=home))
    try:
        status = engine.status_from(
            lambda _directory, _config, running: {
                node: replies[node] for node in running if node in replies
            }
        )
        if status.is_all_up:
            status = status.with_problems(*failing_gateways(engine.directory).values())
    except (StoreError, OSError) as error:
        return (ProblemKind.CHECK_FAILED(message=str(error)),)
    states = {node.id: node.snapshot.state if node.snapshot else "" for node in status.nodes}
    return tuple(
        replace(problem, node_state=states.get(problem.node))
        for problem in status.all_problems()
        if problem.kind is not ProblemKind.STREAMING
    )
