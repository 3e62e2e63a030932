"""The hint queues of a view, each with its depth and the reason that it is or is not draining."""

from typing import NamedTuple

from msgspec.structs import replace

from kvctl.analysis.cluster_view.snapshot import ClusterView, HintQueueView
from kvctl.cluster.hint_states import HintDiagnoser, HintState
from kvctl.text.node_names import natural_order
from kvctl_node.protocol.events import HintDelivered

DELIVERED, EMPTY = "delivered", "empty"


class QueueStatus(NamedTuple):
    """A hint queue as the dashboard shows it."""

    holder: str
    target: str
    pending: int
    state: str
    """A `HintState`, or `DELIVERED` or `EMPTY` if no hints are pending. At most 14 characters."""
    reason: str
    """The state as a clause that names the nodes, or "" if no hints are pending."""
    history: HintQueueView

    @property
    def is_blocked(self) -> bool:
        """Whether hints are pending and something prevents the queue from draining."""
        return bool(self.pending) and self.state != HintState.DELIVERING


def hint_queues(view: ClusterView) -> list[QueueStatus]:
    """Return the queues by holder and target, with the recently drained ones last."""
    if not view.hints:
        return []
    dcs = {name: node.declared.dc for name, node in view.nodes.items()}
    diagnoser = HintDiagnoser(view.assessment, dcs)
    statuses = []
    for (holder, target), queue in view.hints.items():
        if queue.latest.count:
            row = diagnoser.diagnose(replace(queue.latest, holder=holder))
            statuses.append(QueueStatus(holder, target, row.count, row.state, row.reason, queue))
        else:
            state = DELIVERED if _was_delivered(view, queue) else EMPTY
            statuses.append(QueueStatus(holder, target, 0, state, "", queue))
    return sorted(
        statuses,
        key=lambda item: (not item.pending, natural_order(item.holder), natural_order(item.target)),
    )


def _was_delivered(view: ClusterView, queue: HintQueueView) -> bool:
    """Return whether a delivery emptied the queue. Hints can also be dropped, or lost in a wipe."""
    peak_ms, _ = queue.peak
    return queue.is_delivered or any(
        isinstance(event, HintDelivered)
        and event.node == queue.holder
        and event.at_ms >= peak_ms
        and event.target == queue.latest.target
        and not event.queued
        for event in reversed(view.events)
    )
