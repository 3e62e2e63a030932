"""Faults that strike during one protocol, whose rounds are too short for a timer to hit often."""

import random
from functools import partial
from typing import TYPE_CHECKING, get_args

from kvctl_node.causality.register import decode_proposal
from kvctl_node.protocol import consensus_messages as consensus
from kvctl_node.protocol import register_messages as paxos
from kvctl_node.protocol import repair_messages as repairs
from kvctl_node.protocol.peer_messages import PeerMessage, ReplicaPut, ReplicaPuts
from tests.simulation.options import FOCUSES

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

MESSAGES = {
    "key-votes": (paxos.KeyPrepare, paxos.KeyAccept, paxos.KeyAccepted),
    "topology-votes": tuple(k for k in get_args(consensus.MapMessage) if k != consensus.MapStatus),
    "gc": (
        *(repairs.ReapQuestion, repairs.ReapAnswer, repairs.ReapOrder, repairs.ReapDone),
        *(repairs.PruneQuery, repairs.PruneReply),
    ),
    "handoff": (repairs.HandoffPut, repairs.HandoffAck, repairs.HomeCopies, repairs.HomeHeld),
    "streaming": (
        repairs.MerkleQuery,
        repairs.MerkleKeys,
        repairs.RepairKeys,
        repairs.WitnessQuery,
    ),
    "restore": (repairs.WitnessQuery, repairs.WitnessReply, repairs.PruneQuery),
}
"""The messages of each focus."""
STARVATION = {
    "key-votes": {paxos.KeyPrepare: 0, paxos.KeyAccept: 0.4, paxos.KeyAccepted: 0},
    "handoff": {repairs.HandoffPut: 0.95, repairs.HomeCopies: 0.7},
    "streaming": {repairs.HandoffPut: 1, ReplicaPut: 0.4, ReplicaPuts: 0.4},
}
"""Loss rates that keep writes on few nodes, so that it matters whether the protocol finds them."""
FIRST_PROPOSAL_LOSS = 0.9
STRIKES_MAX = (2, 6, 12)
"""A limit that lets the protocol make progress, since most faults cause more of its messages."""


class FocusedFaults:
    """Drops some of a protocol's messages, and injects faults at their senders and receivers."""

    def __init__(self, world: Simulation) -> None:
        options = world.options
        self._world = world
        self._rng = rng = random.Random(f"{options.seed} focused faults")
        self._triggers = MESSAGES[options.focus]
        self._loss = {kind: rng.choice([0, 0, 0.3]) for kind in self._triggers}
        self._is_starved = rng.random() < 0.75
        if self._is_starved:
            self._loss |= STARVATION.get(options.focus, {})
        focus = FOCUSES[options.focus]
        candidates = (*focus.faults, *focus.essential)
        self._faults = [fault for fault in candidates for _ in range(options.faults.get(fault, 0))]
        self._strike_share = rng.choice([0.1, 0.4, 0.8])
        self._strikes_left = rng.choice(STRIKES_MAX) if self._faults else 0

    def on_message(self, sender: str, receiver: str, message: PeerMessage) -> bool:
        """Return False to drop the message. A fault strikes before it arrives, or just after."""
        rng, world = self._rng, self._world
        if type(message) not in self._loss:
            return True
        if (
            self._strikes_left
            and type(message) in self._triggers
            and rng.random() < self._strike_share
        ):
            self._strikes_left -= 1
            fault, target = rng.choice(self._faults), rng.choice([sender, receiver])
            delay_s = rng.choice([0, world.network.latency_s[1]])
            world.time.after(delay_s, partial(world.nemesis.strike, fault, target))
        if self._is_starved and _is_first_proposal(message):
            return rng.random() >= FIRST_PROPOSAL_LOSS
        return rng.random() >= self._loss[type(message)]


def _is_first_proposal(message: PeerMessage) -> bool:
    """Return whether the message proposes a new write, which a later round may have to recover."""
    proposal = type(message) is paxos.KeyAccept and decode_proposal(message.content)
    return bool(proposal) and proposal.ballot == proposal.revision
