"""A simulation run that records the delivery of each message, for replay in the lab."""

from collections import defaultdict
from typing import NamedTuple

from kvctl.extensions.lab.steps.message_labels import GOSSIP, KINDS, MAP, MessageLabeler
from kvctl.extensions.simulated_cluster.hosts import Host
from kvctl_node.protocol.peer_messages import PeerMessage
from tests.simulation.options import Options
from tests.simulation.simulation import Simulation


class MessageClass(NamedTuple):
    """The attributes by which the lab distinguishes messages."""

    sender: str
    receiver: str
    word: str
    key: str


class Delivery(NamedTuple):
    """When a message was sent and when it arrived."""

    summary: str
    sent_s: float
    arrivals_s: list[float]
    """Arrival times: none if the message was dropped, and several if it was duplicated."""


class RecordedRun(Simulation):
    """A simulation that also observes the network."""

    def __init__(self, options: Options) -> None:
        self.deliveries: defaultdict[MessageClass, list[Delivery]] = defaultdict(list)
        self._labeler = MessageLabeler()
        self._last: dict[tuple[str, int], tuple[PeerMessage, Delivery]] = {}
        """The latest message and its delivery, by receiver and message `id()`."""
        super().__init__(options)
        self.network.observer = self._on_message
        for host in self.hosts.values():
            self.on_new_host(host)

    def on_new_host(self, host: Host) -> None:
        super().on_new_host(host)
        self._labeler.register_node(host.name)

    def _on_message(
        self, sender: str, receiver: str, message: PeerMessage, arrives_s: float | None
    ) -> None:
        if KINDS[type(message)].group in (GOSSIP, MAP):
            return
        now_s = self.time.time_s
        previous, delivery = self._last.get((receiver, id(message)), (None, None))
        if delivery is None or previous is not message or delivery.sent_s != now_s:
            label = self._labeler.label(sender, receiver, message)
            delivery = Delivery(label.text, now_s, [])
            self.deliveries[MessageClass(sender, receiver, label.kind.word, label.key)].append(
                delivery
            )
            self._last[receiver, id(message)] = message, delivery
        if arrives_s is not None:
            delivery.arrivals_s.append(arrives_s)
