"""The effect of injected link faults on each message, free of sockets, files and clocks.

The transport consults `LinkFaults` for each message. All randomness comes from the `random.Random`
passed to the constructor, so a seed replays every decision. `kvctl_node.protocol.link_fault`
defines the faults and how several faults on one link combine.

A cut link drops messages silently while the sockets stay open. The core therefore detects the cut
by timing out, as it would on a real network.

Invariants:

* `active` is False exactly when no fault is set, so fault-free traffic pays only for checking it.
* A fault counts each message at most once at each end, and a message dropped at the sender never
  reaches the receiver. The sum over all nodes is therefore the number of messages affected.
"""

import random
from collections.abc import Callable, Iterable, Sequence
from enum import Enum, auto

import msgspec

from kvctl_node.protocol.link_fault import CLIENT, MESSAGE_KINDS, Link, LinkFault

Claim = Callable[[LinkFault], bool]
"""Counts one message across the cluster, and returns whether it is among a fault's first N."""


class ActiveFault:
    """An active fault and the number of messages that it has affected."""

    def __init__(self, fault: LinkFault) -> None:
        self.fault = fault
        self.hits = fault.hits
        self.is_spent = False
        """Whether the fault's shared count is known to have reached its limit."""
        self._types = MESSAGE_KINDS.get(fault.messages, (object,))

    def applies_to(self, message: object) -> bool:
        """Return whether the fault matches the message's type and is below its hit limit."""
        first = self.fault.first
        return isinstance(message, self._types) and (not first or self.hits < first)


class Disruption(Enum):
    """What happens to data that a stream does not deliver."""

    DROP = auto()
    RESET = auto()


class StreamFaults:
    """The faults on one direction of a TCP stream. The object is false if there are none.

    `apply` serves the faults that affect all data, and `claim` those that count messages.
    """

    def __init__(
        self, faults: Iterable[ActiveFault], rng: random.Random, claim: Claim | None = None
    ) -> None:
        """Without `claim`, messages are counted only in this process."""
        faults = list(faults)
        self._faults = [active for active in faults if not active.fault.first]
        self._counted = [active for active in faults if active.fault.first]
        self._claim = claim
        self.drops = any(active.fault.drop for active in faults)
        """Whether a fault drops all data, or the first N messages."""
        self.has_hidden = any(active.fault.hidden for active in faults)
        self._rng = rng
        self._resets = [active for active in self._faults if active.fault.reset]
        self._cuts = [active for active in self._faults if active.fault.cuts]
        self.resets = bool(self._resets)
        self.cuts = bool(self._cuts)

    def __bool__(self) -> bool:
        return bool(self._faults) or self.is_counting

    @property
    def is_counting(self) -> bool:
        """Whether a fault with `first` may have messages left."""
        return not all(active.is_spent for active in self._counted)

    def claim(self) -> float | Disruption:
        """Count one request or reply, and return its delay in seconds or its disruption.

        The faults count it from oldest to newest, until one of them disrupts it.
        """
        delay_ms = 0
        for active in self._counted:
            fault = active.fault
            if not active.is_spent:
                has_won = self._claim(fault) if self._claim else active.hits < fault.first
                active.is_spent = not has_won
            if not active.is_spent:
                active.hits += 1
                if fault.reset or fault.drop:
                    return Disruption.RESET if fault.reset else Disruption.DROP
                delay_ms += _sample_delay_ms(fault, self._rng)
        return delay_ms / 1000

    def apply(self, hits: int = 1) -> float | Disruption:
        """Return the delay of some data in seconds, or its disruption, and count the hits.

        A reset takes precedence over a cut, and a cut over delays, which add up.
        """
        for active in self._resets or self._cuts or self._faults:
            active.hits += hits
        if self.resets or self.cuts:
            return Disruption.RESET if self.resets else Disruption.DROP
        return sum(_sample_delay_ms(active.fault, self._rng) for active in self._faults) / 1000


class DeliveryPlan[Message]:
    """One turn's messages to one peer, split into immediate, delayed and lost."""

    def __init__(self) -> None:
        self.immediate: list[Message] = []
        self.delayed: dict[int, list[Message]] = {}
        """Messages by delay in milliseconds, each list in its original order."""
        self.lost = 0


class LinkFaults:
    """A node's active link faults, indexed by link."""

    def __init__(self, node: str, rng: random.Random, claim: Claim | None = None) -> None:
        self.active = False
        """Whether any fault is set. The hot path checks only this flag."""
        self._node = node
        self._claim = claim
        self._rng = rng
        self._active_faults: list[ActiveFault] = []
        self._outgoing: dict[str, list[ActiveFault]] = {}
        """Faults on the link to each peer, in the order in which they were set."""
        self._cut_incoming: dict[str, list[ActiveFault]] = {}
        """Faults that cut the link from each peer to this node."""
        self.from_client = self.to_client = StreamFaults((), rng)
        self.affects_clients = False
        """Whether any fault is on a link to or from the clients."""
        self.hidden_links: frozenset[Link] = frozenset()
        """The links that have a hidden fault."""

    def activate(self, faults: Iterable[LinkFault]) -> Sequence[ActiveFault]:
        """Replace and return the active faults. Each count continues from the `hits` field."""
        self._active_faults = [ActiveFault(fault) for fault in faults]
        self._outgoing, self._cut_incoming = {}, {}
        for active in self._active_faults:
            for sender, receiver in dict.fromkeys(active.fault.node_links):
                if sender == self._node:
                    self._outgoing.setdefault(receiver, []).append(active)
                elif receiver == self._node and active.fault.drop:
                    self._cut_incoming.setdefault(sender, []).append(active)
        self.from_client = self._stream_faults((CLIENT, self._node))
        self.to_client = self._stream_faults((self._node, CLIENT))
        self.affects_clients = bool(self.from_client or self.to_client)
        self.hidden_links = frozenset(
            link for each in self._active_faults if each.fault.hidden for link in each.fault.links
        )
        self.active = bool(self._active_faults)
        return self._active_faults

    def _stream_faults(self, link: Link) -> StreamFaults:
        on_link = (active for active in self._active_faults if link in active.fault.links)
        return StreamFaults(on_link, self._rng, self._claim)

    def reports(self) -> list[LinkFault]:
        """Return the active faults with their hit counts, in the order in which they were set."""
        return [
            msgspec.structs.replace(active.fault, hits=active.hits)
            for active in self._active_faults
        ]

    def cut_peers(self, *, including_hidden: bool = False) -> list[str]:
        """Return the sorted names of peers whose link is cut in at least one direction."""
        cut = {
            peer
            for peer, faults in (*self._outgoing.items(), *self._cut_incoming.items())
            for active in faults
            if active.fault.cuts and (including_hidden or not active.fault.hidden)
        }
        return sorted(cut)

    def plan_delivery[Message](
        self, peer: str, messages: Sequence[Message]
    ) -> DeliveryPlan[Message] | None:
        """Apply faults to messages for a peer. Return None if the link has no faults."""
        faults = self._outgoing.get(peer)
        if faults is None:
            return None
        plan: DeliveryPlan[Message] = DeliveryPlan()
        if _drop_if_cut(faults, len(messages)):
            plan.lost = len(messages)
            return plan
        for message in messages:
            delays_ms = self._sample_delays(
                [active for active in faults if active.applies_to(message)]
            )
            if not delays_ms:
                plan.lost += 1
            for delay_ms in delays_ms:
                if delay_ms:
                    plan.delayed.setdefault(delay_ms, []).append(message)
                else:
                    plan.immediate.append(message)
        return plan

    def drops_outgoing(self, peer: str, messages: int) -> bool:
        """Return whether the link to `peer` is cut, and if so count `messages` as hits.

        The transport checks this when a delayed frame becomes due.
        """
        return _drop_if_cut(self._outgoing.get(peer, ()), messages)

    def drops_incoming(self, peer: str, messages: int) -> bool:
        """Return whether the link from `peer` is cut, and if so count `messages` as hits."""
        return _drop_if_cut(self._cut_incoming.get(peer, ()), messages)

    def _sample_delays(self, faults: Iterable[ActiveFault]) -> list[int]:
        """Return the delay in ms of each copy of a message, or an empty list if it is lost."""
        rng = self._rng
        for active in faults:
            if active.fault.loss and rng.random() < active.fault.loss:
                active.hits += 1
                return []
        delays_ms = [0]
        for active in faults:
            fault = active.fault
            affected = bool(fault.delay_ms)
            if fault.duplicate and rng.random() < fault.duplicate:
                delays_ms.append(delays_ms[0])
                affected = True
            if fault.delay_ms:
                delays_ms = [delay_ms + _sample_delay_ms(fault, rng) for delay_ms in delays_ms]
            active.hits += affected
        return delays_ms


def _sample_delay_ms(fault: LinkFault, rng: random.Random) -> int:
    if not fault.jitter_ms:
        return fault.delay_ms
    return fault.delay_ms + rng.randint(-fault.jitter_ms, fault.jitter_ms)


def _drop_if_cut(faults: Iterable[ActiveFault], messages: int) -> bool:
    """Return whether any fault is a cut, and add `messages` to the hit count of each cut."""
    is_cut = False
    for active in faults:
        if active.fault.drop:
            active.hits += messages
            is_cut = True
    return is_cut
