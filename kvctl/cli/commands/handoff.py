"""`kvctl handoff`: deliver pending hints now."""

from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.options import known_nodes
from kvctl.cli.parameters import Names
from kvctl.cli.registration import command
from kvctl.cli.render.hint_queues import by_reason, show_hints
from kvctl.cluster.hint_states import REMEDIES
from kvctl.engine.roles import HintControl
from kvctl.errors import ExitCode
from kvctl_node.advice import Advice


@command("handoff", needs=HintControl, ignore_broken_pipe=True)
def handoff(
    run: Invocation,
    nodes: Annotated[
        Names, "NODE", "Nodes that should deliver their stored hints (default: all).", known_nodes
    ] = (),
) -> ExitCode:
    """Deliver pending hints now and wait until none remain.

    If a queue cannot drain, for example because its target is unreachable or has a full disk, the
    command says why and exits with code 1.

    Examples:
      kvctl handoff
      kvctl handoff n4
    """
    remaining = HintControl.of(run.engine).deliver_hints(*nodes, timeout_s=run.wait_timeout_s)
    show_hints(run, remaining, is_query=False)
    if remaining.silent:
        run.out.warn(
            f"no response from {', '.join(remaining.silent)}; "
            "any hints stored there were not delivered"
        )
    if remaining.queues:
        summary = "; ".join(
            ", ".join(f"{row.count} from {row.holder} to {row.target}" for row in rows)
            + f" ({reason})"
            for reason, rows in by_reason(remaining.queues).items()
        )
        remedies = dict.fromkeys(REMEDIES[queue.state] for queue in remaining.queues)
        run.out.warn(f"undelivered hints: {summary}", hint=Advice.join(*remedies))
    return ExitCode.NO if remaining.queues or remaining.silent else ExitCode.DONE
