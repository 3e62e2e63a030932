"""A run of the simulation that also notes what became of each message, for the lab."""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

from kvctl.lab.steps.message_labels import GOSSIP, KINDS, MAP, MessageLabeler
from kvctl.sim.hosts import Host
from kvctl_node.protocol.peer_messages import PeerMessage
from tests.simulation.options import Options
from tests.simulation.simulation import Simulation


class Kind(NamedTuple):
    """Messages that look alike in the lab."""

    sender: str
    receiver: str
    word: str
    key: str


class Fate(NamedTuple):
    """What became of a message."""

    carries: str
    sent_s: float
    arrivals_s: list[float]
    """When it arrived: never, once, or more than once."""


class RecordedRun(Simulation):
    """Plays as the simulation does, and listens."""

    def __init__(self, options: Options) -> None:
        self.fates: defaultdict[Kind, list[Fate]] = defaultdict(list)
        self._reader = MessageLabeler()
        self._last: dict[tuple[str, int], tuple[PeerMessage, Fate]] = {}
        """(receiver, `id` of a message) → itself, and its fate."""
        super().__init__(options)
        self.network.observer = self._on_message
        for host in self.hosts.values():
            self.on_new_host(host)

    def on_new_host(self, host: Host) -> None:
        super().on_new_host(host)
        self._reader.register_node(host.name)

    def _on_message(
        self, sender: str, receiver: str, message: PeerMessage, arrives_s: float | None
    ) -> None:
        if KINDS[type(message)].group in (GOSSIP, MAP):
            return
        now_s = self.time.time_s
        known, fate = self._last.get((receiver, id(message)), (None, None))
        if fate is None or known is not message or fate.sent_s != now_s:
            told = self._reader.label(sender, receiver, message)
            fate = Fate(told.text, now_s, [])
            self.fates[Kind(sender, receiver, told.kind.word, told.key)].append(fate)
            self._last[receiver, id(message)] = message, fate
        if arrives_s is not None:
            fate.arrivals_s.append(arrives_s)
