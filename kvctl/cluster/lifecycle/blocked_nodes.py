"""What starting or resuming nodes does about those that a force-removal has blocked."""

from collections.abc import Collection, Sequence

from kvctl.cluster.membership.blocking import release_nodes, stuck_nodes
from kvctl.cluster.membership.progress import are_voting, has_quorum
from kvctl.cluster.membership.restore_votes import Responses
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.state.locked_state import LockedState
from kvctl.processes.discovery import running_nodes
from kvctl.processes.polling import poll
from kvctl.text.command_hints import format_hint
from kvctl_node.config.forced_removals import block_hint, describe_block
from kvctl_node.protocol.admin_messages import CHANGES

_RESPONSE_TIMEOUT_S = 10.0
_POLL_INTERVAL_S = 0.05


def review_blocked(state: LockedState, nodes: AdminClient, running: Sequence[str]) -> list[str]:
    """Release the nodes whose removal is over, and return those that no wait can release."""
    if not state.removals:
        return []
    responses = nodes.broadcast(CHANGES, running)
    return _review(state, responses) if len(responses) == len(running) else []


def review_without_waiting(state: LockedState) -> list[str]:
    """Do the same for a command that does not wait until the nodes are ready.

    If a blocked node is running, the command still waits for the nodes to respond and to finish a
    vote. The node might otherwise stay blocked in a healthy cluster.
    """
    if not (state.removals and state.processes(state.removals.keys() & state.config.names)):
        return []
    with AdminClient(state.directory, state.config) as nodes:
        for _ in poll(_RESPONSE_TIMEOUT_S, every_s=_POLL_INTERVAL_S):
            running = running_nodes(state.processes())
            responses = nodes.broadcast(CHANGES, running)
            if len(responses) == len(running) and not _is_deciding(responses):
                break
    return _review(state, responses)


def _review(state: LockedState, responses: Responses) -> list[str]:
    release_nodes(state, responses)
    return stuck_nodes(state.removals, state.config.names, responses)


def _is_deciding(responses: Responses) -> bool:
    return are_voting(responses) and has_quorum(responses)


def warn_of_blocked(state: LockedState, names: Collection[str]) -> None:
    """Warn that these nodes serve no data, and say how to go on."""
    if names:
        config, running = state.config, running_nodes(state.processes())
        hint = format_hint(block_hint(config.names, state.removals, running), config.name)
        state.caller.warn(f"{describe_block(*names)}; {hint}")
