"""The simulated network, which can delay, reorder, duplicate and drop messages.

Faults apply to individual messages on a directed link, like those that the real transport injects.
Frames pass through the real codec. One frame overtakes another if their delays differ by more than
the time between them, which is harsher than TCP.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass

from kvctl.extensions.simulated_cluster.clock import SimulatedClock
from kvctl_node.protocol.codec import encode_frame
from kvctl_node.protocol.peer_frames import decode_peer_frame
from kvctl_node.protocol.peer_messages import PeerFrame, PeerMessage

Link = tuple[str, str]
"""A directed link: (sender, receiver)."""


@dataclass(frozen=True)
class LinkQuality:
    """The fault model of a directed link. Rates are probabilities per message."""

    loss: float = 0.0
    duplicates: float = 0.0
    stragglers: float = 0.0
    """The probability that a message is split from its frame and delayed by up to `straggle_s`."""
    straggle_s: float = 0.0
    delay_s: float = 0.0
    """Extra latency for every frame."""


PERFECT = LinkQuality()


class SimulatedNetwork:
    """The links between all nodes. Calls `deliver(receiver, frame)` when a frame arrives."""

    def __init__(
        self,
        time: SimulatedClock,
        rng: random.Random,
        deliver: Callable[[str, PeerFrame], None],
        *,
        latency_s: tuple[float, float],
    ) -> None:
        self.latency_s = latency_s
        self.cut: set[Link] = set()
        """The directed links that drop every message. Their connections stay open."""
        self.quality: dict[Link, LinkQuality] = {}
        self.default_quality = PERFECT
        """The quality of links that have no entry in `quality`."""
        self.tap: Callable[[str, str, PeerMessage], bool] | None = None
        """A filter called with (sender, receiver, message). Returning False drops the message."""
        self.observer: Callable[[str, str, PeerMessage, float | None], None] | None = None
        """A callback that receives every message with its arrival time, or None if it is dropped.
        """
        self.intercept: Callable[[str, PeerFrame], bool] | None = None
        """A callback that receives (receiver, single-message frame) for every message not dropped.

        Returning True removes the message from the network and leaves its delivery to the callback.
        """
        self._time = time
        self._rng = rng
        self._deliver = deliver

    def send(
        self, sender: str, receiver: str, epoch: int, messages: list[PeerMessage], clock: bytes
    ) -> None:
        """Send one turn's messages to a receiver, stamped with the sender's trace clock."""
        quality = self.quality.get((sender, receiver), self.default_quality)
        batched: list[PeerMessage] = []
        separate: list[PeerMessage] = []
        for message in messages:
            if self._should_drop(sender, receiver, message, quality):
                if self.observer is not None:
                    self.observer(sender, receiver, message, None)
                continue
            if self.intercept is not None and self.intercept(
                receiver, PeerFrame(sender, epoch, [message], clock)
            ):
                continue
            straggles = quality.stragglers and self._rng.random() < quality.stragglers
            (separate if straggles else batched).append(message)
            if quality.duplicates and self._rng.random() < quality.duplicates:
                separate.append(message)
        base_s = self._time.time_s + quality.delay_s
        if batched:
            self._schedule_delivery(PeerFrame(sender, epoch, batched, clock), receiver, base_s)
        for message in separate:
            later_s = base_s + self._rng.uniform(0, quality.straggle_s)
            self._schedule_delivery(PeerFrame(sender, epoch, [message], clock), receiver, later_s)

    def _should_drop(
        self, sender: str, receiver: str, message: PeerMessage, quality: LinkQuality
    ) -> bool:
        if self.tap is not None and not self.tap(sender, receiver, message):
            return True
        if (sender, receiver) in self.cut:
            return True
        return bool(quality.loss) and self._rng.random() < quality.loss

    def _schedule_delivery(self, frame: PeerFrame, receiver: str, base_s: float) -> None:
        data = encode_frame(frame)
        arrives_s = base_s + self._rng.uniform(*self.latency_s)
        if self.observer is not None:
            for message in frame.messages:
                self.observer(frame.sender, receiver, message, arrives_s)
        self._time.at(arrives_s, lambda: self._deliver(receiver, decode_peer_frame(data)))
