"""The node's side of its clients' connections while a fault is set on a link to or from `client`.

The node applies both directions. Each frame is delayed, dropped, or dropped with a reset. A ROUTER
socket cannot close one of its connections, so a reset is sent as `RESET_FRAME`, which makes the
client close the connection.

Management traffic is exempt. That means every message that does not read or write keys, and every
connection whose routing ID starts with `EXEMPT_ID_PREFIX`. The gateways' own connections have such
IDs, because a gateway applies the faults to the application's connection instead.

A health check is subject to the faults, but counts neither as a hit nor toward `--first`.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence

from kvctl_node.config import LimitsConfig
from kvctl_node.ports import Clock
from kvctl_node.protocol import client_messages as wire
from kvctl_node.protocol.codec import encode_frame
from kvctl_node.protocol.peer_frames import decode_requests
from kvctl_node.runtime.faults.link_delays import DelayedFrame, LinkDelays
from kvctl_node.runtime.faults.link_faults import Disruption, LinkFaults, StreamFaults
from kvctl_node.runtime.transport.frame_io import TrafficCounters, split_into_frames

Requests = tuple[bytes, list[wire.ClientRequest]]
"""A connection's routing ID, and the requests of one of its frames."""

MANAGEMENT_MESSAGES = (
    *(wire.ClientDescribe, wire.ClientStatus, wire.ClientSetQuorum, wire.ClientAdmin),
    *(wire.Description, wire.StatusDone, wire.QuorumSet, wire.AdminDone),
)
_REMEMBERED_MAX = 256


class ClientLinks:
    """A filter for the requests and replies of a node's clients."""

    def __init__(
        self,
        faults: LinkFaults,
        clock: Clock,
        limits: LimitsConfig,
        traffic: TrafficCounters,
        send: Callable[[bytes, bytes, int], None],
    ) -> None:
        """Create the filter. `send(client, frame, messages)` sends an encoded frame."""
        self._faults = faults
        self._clock = clock
        self._limits = limits
        self._traffic = traffic
        self._send = send
        self._reset: deque[bytes] = deque(maxlen=_REMEMBERED_MAX)
        """The connections that a counted fault has reset. Their other messages are not counted."""
        self._probes: deque[tuple[bytes, int]] = deque(maxlen=_REMEMBERED_MAX)
        """The connection and request ID of recent health checks."""
        self.delayed_requests: LinkDelays[bytes] = LinkDelays()
        self.delayed_replies: LinkDelays[bytes] = LinkDelays()

    def filter_requests(self, arrived: Sequence[Requests]) -> list[Requests]:
        """Return the requests to handle now: delayed ones that are due, then unaffected ones."""
        faults, now_s = self._faults.from_client, self._clock.now().monotonic_s
        passed = [
            (frame.peer, decode_requests(frame.data, len(frame.data)))
            for frame in self.delayed_requests.take_due(now_s)
        ]
        for client, requests in arrived:
            self._probes.extend(
                (client, request.id) for request in requests if _is_health_check(request)
            )
            immediate, by_due_s = self._apply(faults, client, requests)
            if immediate:
                passed.append((client, immediate))
            for due_s, delayed in by_due_s.items():
                frame = DelayedFrame(client, encode_frame(delayed), len(delayed))
                self._hold(faults, self.delayed_requests, frame, due_s)
        return passed

    def filter_replies(
        self, client: bytes, replies: list[wire.ReplyMessage]
    ) -> list[wire.ReplyMessage]:
        """Return the replies to send now. Those to health checks are sent here, uncounted."""
        faults = self._faults.to_client
        immediate, by_due_s = self._apply(faults, client, replies)
        for due_s, delayed in by_due_s.items():
            for part, data in split_into_frames(delayed, list, self._limits, self._traffic):
                counted = sum(not self._is_probe(client, reply) for reply in part)
                self._hold(faults, self.delayed_replies, DelayedFrame(client, data, counted), due_s)
        # The client may be gone by the time that a repeated health check gets its reply.
        if probes := [reply for reply in immediate if self._is_probe(client, reply)]:
            for _, data in split_into_frames(probes, list, self._limits, self._traffic):
                self._send(client, data, 0)
        return [reply for reply in immediate if not self._is_probe(client, reply)]

    def send_due_replies(self, now_s: float) -> None:
        """Send the delayed replies that are due. Their turns have already been committed."""
        for frame in self.delayed_replies.take_due(now_s):
            self._send(frame.peer, frame.data, frame.messages)

    def visible_delays(self) -> Iterator[DelayedFrame[bytes]]:
        """Yield the delayed frames of each direction that has no hidden fault."""
        if not self._faults.from_client.has_hidden:
            yield from self.delayed_requests
        if not self._faults.to_client.has_hidden:
            yield from self.delayed_replies

    def _apply[Message](
        self, faults: StreamFaults, client: bytes, messages: list[Message]
    ) -> tuple[list[Message], dict[float, list[Message]]]:
        """Return the messages that pass now, and those to delay by the time when they are due."""
        if not faults or client.startswith(wire.EXEMPT_ID_PREFIX):
            return messages, {}
        immediate: list[Message] = [
            message for message in messages if isinstance(message, MANAGEMENT_MESSAGES)
        ]
        affected: list[Message] = [
            message for message in messages if not isinstance(message, MANAGEMENT_MESSAGES)
        ]
        delayed: dict[float, list[Message]] = {}
        is_counted = [not self._is_probe(client, message) for message in affected]
        now_s, common = self._clock.now().monotonic_s, faults.apply(sum(is_counted))
        for index, message in enumerate(affected):
            effect = common
            if is_counted[index] and not isinstance(effect, Disruption):
                effect = self._count(faults, client, effect)
            if effect is Disruption.RESET:
                self._count_drops(faults, "link_fault", sum(is_counted[index:]))
                self._send(client, wire.RESET_FRAME, 0)
                break
            if effect is Disruption.DROP:
                self._count_drops(faults, "link_fault", is_counted[index])
            elif effect:
                delayed.setdefault(now_s + effect, []).append(message)
            else:
                immediate.append(message)
        return immediate, delayed

    def _is_probe(self, client: bytes, message: object) -> bool:
        """Return whether a message is a client's health check, or the reply to one."""
        return (
            isinstance(message, wire.ClientGet | wire.GetDone | wire.Failed)
            and (client, message.id) in self._probes
        )

    def _count(self, faults: StreamFaults, client: bytes, delay_s: float) -> float | Disruption:
        """Apply the counted faults to one message, which the others delay by `delay_s`."""
        effect = 0.0 if client in self._reset else faults.claim()
        if effect is Disruption.RESET:
            self._reset.append(client)
        return effect if isinstance(effect, Disruption) else delay_s + effect

    def _hold(
        self,
        faults: StreamFaults,
        queue: LinkDelays[bytes],
        frame: DelayedFrame[bytes],
        due_s: float,
    ) -> None:
        if not queue.hold(frame, due_s):
            self._count_drops(faults, "delay_queue_full", frame.messages)

    def _count_drops(self, faults: StreamFaults, reason: str, messages: int) -> None:
        if messages and not faults.has_hidden:
            self._traffic.dropped[reason] += messages


def _is_health_check(request: wire.ClientRequest) -> bool:
    """Return whether a request reads the empty key, or a key that is meant for health checks."""
    return isinstance(request, wire.ClientGet) and (
        not request.key or request.key.startswith(wire.HEALTH_CHECK_PREFIX)
    )
