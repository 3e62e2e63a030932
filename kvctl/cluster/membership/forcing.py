"""Imposing a topology without a vote, in such a way that the latest one always wins.

The nodes that adopt a forced topology may have missed an earlier one, so they cannot choose a safe
epoch by themselves. kvctl records each forced epoch in its registry before it sends the request,
and has the next forced topology jump past that epoch too.

The caller must hold the cluster's lock.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Protocol

from msgspec.structs import replace

from kvctl.cluster.membership.splits import (
    describe_split,
    diverged_nodes,
    have_diverged,
    tie_winner,
)
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import LOST, ChangesAnswer, LostRequest
from kvctl_node.topology.transitions import forced_epoch

if TYPE_CHECKING:
    from kvctl.cluster.state.process_registry import ClusterRun


class RunRecorder(Protocol):
    """Exclusive access to a cluster's run state."""

    @property
    def run(self) -> ClusterRun: ...

    def record_cluster(self, run: ClusterRun) -> None: ...


def force_topology(
    registry: RunRecorder,
    nodes: AdminClient,
    responses: Mapping[str, ChangesAnswer],
    base: ChangesAnswer,
    request: LostRequest,
) -> bool:
    """Have the nodes with the topology of `base` apply `request`. Return True if one confirmed it.

    The other nodes learn the result from them. Raises the first node's error if it refuses.
    """
    run = registry.run
    epochs = (response.epoch for response in responses.values())
    above = max(1, request.above, run.forced_epoch, *epochs)
    request = replace(request, force_from=base.epoch, above=above)
    first, *others = _recipients(responses, base)
    registry.record_cluster(replace(run, forced_epoch=forced_epoch(above)))
    try:
        response = nodes.query({first: request}, LOST).get(first)
    except InvalidRequestError, UnavailableError:
        registry.record_cluster(run)  # Otherwise, retries would use up the 32-bit ring epochs.
        raise
    nodes.query(dict.fromkeys(others, request), LOST, may_refuse=True)
    return response is not None


def _recipients(responses: Mapping[str, ChangesAnswer], base: ChangesAnswer) -> list[str]:
    """Return nodes that all derive the same forced topology from `base`."""
    if not base.epoch:  # Each node has derived a topology from the configuration at its start.
        return [name for name, response in responses.items() if response is base]
    return [
        name
        for name, response in responses.items()
        if response.epoch == base.epoch and not have_diverged(response, base)
    ]


def record_split(registry: RunRecorder) -> None:
    """Record that any node may hold writes that the winning side has never seen."""
    registry.record_cluster(replace(registry.run, was_split=True))


def break_tie(
    registry: RunRecorder,
    nodes: AdminClient,
    responses: Mapping[str, ChangesAnswer],
    notify: Callable[[str], None],
) -> None:
    """Record any split. If it is tied, try to reissue one side's topology under a higher epoch."""
    if diverged_nodes(responses):
        record_split(registry)
    if not (winner := tie_winner(responses)):
        return
    with suppress(UnavailableError):  # The topology has just changed, and the caller polls again.
        if force_topology(registry, nodes, responses, responses[winner], LostRequest(names=())):
            notify(f"{describe_split(responses)}; switching all nodes to the topology on {winner}")
