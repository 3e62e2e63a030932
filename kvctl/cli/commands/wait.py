"""`kvctl wait`: wait until the cluster meets a condition."""

import time
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.options import known_nodes
from kvctl.cli.registration import command, prechecks
from kvctl.engine.base import Engine
from kvctl.engine.wait_syntax import parse_seen, validate_condition
from kvctl.errors import ClusterNotFoundError, WrongEngineError
from kvctl.processes.polling import poll
from kvctl.schemas.cluster import WaitDocument
from kvctl.text.durations import format_duration
from kvctl_node.advice import Advice

_CREATION_POLL_S = 0.05
_CONDITIONS = ("ready", "converged", "hints=0", "noticed")


@command("wait", needs=Engine, ignore_broken_pipe=True)
def wait(
    run: Invocation,
    condition: Annotated[
        list[str],
        "CONDITION",
        "Condition to wait for: ready, converged, hints=0, noticed or 'seen n3=down'.",
        lambda cluster: [*_CONDITIONS, *(f"seen {node}=down" for node in known_nodes(cluster))],
    ],
) -> None:
    """Wait until the cluster meets a condition.

    If the condition is not met within --timeout (default: 30s), the command reports what it is
    still waiting for and exits with code 124. With an explicit --timeout, it also waits for the
    cluster to be created, and exits with code 5 if it is not.

    Examples:
      kvctl wait ready                     all nodes are up and reach each other
      kvctl wait converged --timeout 1m    no hints, gossip agrees, replicas match
      kvctl wait hints=0                   all hints have been delivered
      kvctl wait 'seen n3=down'            all other nodes have marked n3 down
      kvctl wait noticed                   unreachable peers have been detected
    """
    text = " ".join(condition)
    seconds = _wait_for_cluster(run, condition) if run.options.timeout else 0.0
    if seconds:  # Waiting for the cluster to be created has used part of the timeout.
        left_s = max(round(run.wait_timeout_s - seconds, 1), 0.1)
    else:
        run.note_if_stopped()
        left_s = run.wait_timeout_s
    seconds += run.engine.wait(text, timeout_s=left_s)
    if run.out.is_json:
        run.out.json_line(WaitDocument(text, round(seconds, 3)))
    else:
        run.out.note_if_table(f"condition {text!r} met after {format_duration(seconds)}")


@prechecks(wait)
def _precheck(condition: list[str]) -> None:
    """Validate the condition for a cluster that may have a node of any name."""
    text = " ".join(condition)
    seen = parse_seen(text)
    validate_condition(text, seen[:1] if seen else ())


def _wait_for_cluster(run: Invocation, condition: list[str]) -> float:
    """Wait for a concurrent `kvctl up` to create the cluster, and return the seconds waited.

    Returns 0 if the cluster exists. Raises `ClusterNotFoundError` if it does not appear in time.
    """
    name = run.engine.name  # An ambiguous selection fails here, as it does for `up`.
    if _exists(run.engine):
        return 0.0
    _precheck(condition)
    run.out.note(f"waiting for cluster {name!r} to be created")
    started_s = time.monotonic()
    for _ in poll(run.wait_timeout_s, every_s=_CREATION_POLL_S):
        # Reopen the engine each time, because the new cluster may use a different one.
        if _exists(run.open_engine()):
            return time.monotonic() - started_s
    raise ClusterNotFoundError(
        f"cluster {name!r} was not created within {format_duration(run.wait_timeout_s)}",
        hint=Advice("run {} to create it, or {} to list clusters", ("up",), ("ls",)),
    )


def _exists(engine: Engine) -> bool:
    try:
        engine.running_nodes()
    except ClusterNotFoundError, WrongEngineError:  # Another engine's cluster has just appeared.
        return False
    return True
