"""The seeded plan of a game day: two to four faults that overlap or repeat, and often a change."""

import random
from itertools import product
from typing import NamedTuple

from msgspec import UNSET

from kvctl_node.protocol.link_fault import LinkFault

PROCESS_FAULTS = ("kill", "pause", "hang", "crash", "total crash")
"""A hang is a pause that kvctl knows nothing of."""
CHANGE_KINDS = ("add", "remove", "replace")
_KINDS = (
    *PROCESS_FAULTS,
    "skew",
    *("pause", "isolate", "one-way", "slow node", "slow link", "slow disk", "slow disk"),
)


class Fault(NamedTuple):
    """A fault, or a membership change. `replace` kills its node and then force-removes it."""

    id: str
    kind: str
    node: str
    links: tuple[tuple[str, str], ...]
    delay_ms: int
    began_s: int
    ended_s: int | None
    is_hidden: bool = False
    skew_ms: int = 0

    @property
    def cuts(self) -> bool:
        return self.kind in ("isolate", "one-way")

    def injected(self, at_ms: int) -> LinkFault:
        """Return a link, disk or clock fault as kvctl would create it."""
        if self.cuts:
            effect = {"kind": "isolate", "drop": True}
        elif self.kind == "skew":
            effect = {"kind": "clock", "nodes": (self.node,), "skew_ms": self.skew_ms}
        elif self.links:
            effect = {"kind": "link", "delay_ms": self.delay_ms}
        else:
            effect = {"kind": "disk", "nodes": (self.node,), "disk_delay_ms": self.delay_ms}
        hidden, injected_ms = (True, at_ms) if self.is_hidden else (UNSET, UNSET)
        return LinkFault(
            id=self.id, links=self.links, hidden=hidden, injected_ms=injected_ms, **effect
        )


def draw_faults(rng: random.Random, names: list[str]) -> list[Fault]:
    faults: list[Fault] = []
    free_s = dict.fromkeys(names, 0)
    kind, node, count = rng.choice(_KINDS), rng.choice(names), rng.randint(2, 4)
    for number in range(1, count + 1):
        kind = kind if rng.random() < 0.4 else rng.choice(_KINDS)
        node = node if rng.random() < 0.4 else rng.choice(names)
        began_s, length_s = rng.randint(3, 14), rng.randint(3, 15)
        if number == count and length_s % 3 == 0:
            began_s += rng.choice((28, 28, 50))  # Only a standing fault bridges this gap.
        is_lasting = rng.random() < 0.4
        if kind in PROCESS_FAULTS:  # A process has one state at a time.
            affected = names if kind == "total crash" else [node]
            began_s = max(began_s, *(free_s[name] + rng.randint(1, 4) for name in affected))
            free_s |= dict.fromkeys(affected, began_s + length_s)
            is_lasting = is_lasting and number == count
        ended_s = None if is_lasting else began_s + length_s
        fault = Fault(f"f{len(faults) + 1}", kind, node, (), 0, began_s, ended_s)
        faults += [fault] if kind in PROCESS_FAULTS else _with_effect(rng, fault, names)
    if rng.random() < 0.4:
        kind = rng.choice(CHANGE_KINDS) if len(names) > 3 else rng.choice(("add", "replace"))
        began_s = rng.choice((1, rng.randint(3, 25)))
        faults.append(Fault("change", kind, node, (), 0, began_s, None))
    return faults


def _with_effect(rng: random.Random, fault: Fault, names: list[str]) -> list[Fault]:
    """Fill in a fault's effect. `one-way` is an isolation whose directions heal separately."""
    node = fault.node
    if fault.kind == "skew":
        skew_ms = rng.choice((-3_600_000, -20_000, 20_000, 3_600_000))
        return [fault._replace(skew_ms=skew_ms, is_hidden=rng.random() < 0.3)]
    peers = [name for name in names if name != node]
    peers = {"slow link": [rng.choice(peers)], "slow disk": []}.get(fault.kind, peers)
    directions = [tuple(product([node], peers)), tuple(product(peers, [node]))]
    delay_ms = rng.choice((600, 1200) if peers else (600, 1200, 3000))
    fault = fault._replace(delay_ms=delay_ms, is_hidden=rng.random() < 0.3)
    if fault.kind != "one-way":
        return [fault._replace(links=(*directions[0], *directions[1]))]
    rng.shuffle(directions)
    healed_s = fault.began_s + rng.randint(6, 10)
    later_s = None if fault.ended_s is None else healed_s + rng.randint(4, 8)
    return [
        fault._replace(links=directions[0], ended_s=healed_s),
        fault._replace(id=f"f{int(fault.id[1:]) + 1}", links=directions[1], ended_s=later_s),
    ]
