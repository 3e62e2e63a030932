"""The wording of a fault's links and effect, at each length that a display needs."""

from collections.abc import Collection
from enum import Enum
from itertools import permutations

from kvctl.engine.link_selectors import format_links as format_link_pairs
from kvctl.text.durations import format_duration
from kvctl.text.node_names import sort_names
from kvctl_node.protocol.link_fault import CLIENT, LinkFault

LINKS_SHOWN_MAX = 6


class Effect(Enum):
    """Something that a fault does, from most to least severe."""

    CUT = "cut", "cuts client links"
    LOSS = "lossy", "loses some messages"
    DELAY = "slow", "delays messages"
    DUPLICATION = "dup", "duplicates messages"
    SKEW = "skewed", "skews a clock"
    SLOW_DISK = "slow disk", "delays commits"

    def __init__(self, label: str, predicate: str) -> None:
        self.label = label
        """The mark of an affected node."""
        self.predicate = predicate
        """The rest of a sentence that says why the fault makes requests fail unpredictably."""


def link_effect(fault: LinkFault) -> Effect:
    """Return a fault's most severe effect on its links."""
    if fault.cuts:
        return Effect.CUT
    if fault.loss:
        return Effect.LOSS
    return Effect.DELAY if fault.delay_ms else Effect.DUPLICATION


def is_on_all_links(fault: LinkFault, members: Collection[str]) -> bool:
    """Return whether a fault is on every link among three or more members, and on no client."""
    links = set(fault.links)
    is_complete = len(members) > 2 and all(link in links for link in permutations(members, 2))
    return is_complete and not fault.touches(CLIENT)


def format_links(fault: LinkFault, members: Collection[str]) -> str:
    """Format a fault's links, or else its nodes, in brief, given the cluster's members."""
    return "all links" if is_on_all_links(fault, members) else list_links(fault)


def list_links(fault: LinkFault) -> str:
    """List a fault's links as `n1<>n2 n1>n3`, or else its nodes, abbreviating long lists."""
    links = sort_names(fault.nodes or ()) or format_link_pairs(fault.links)
    if len(links) > LINKS_SHOWN_MAX:
        return f"{' '.join(links[:LINKS_SHOWN_MAX])} and {len(links) - LINKS_SHOWN_MAX} more"
    return " ".join(links)


def format_effect(fault: LinkFault) -> str:
    """Describe a fault's effect, such as `loses 10%, delays 200ms±50ms`."""
    effects = []
    if fault.skew_ms:
        direction = "ahead" if fault.skew_ms > 0 else "behind"
        effects.append(f"clock {format_duration(abs(fault.skew_ms) / 1000)} {direction}")
    if fault.disk_full:
        effects.append("disk full")
    if fault.disk_delay_ms:
        effects.append(f"delays commits {fault.disk_delay_ms}ms")
    if fault.drop:
        effects.append("cut" if fault.cuts else "drops")
    if fault.reset:
        effects.append("resets")
    if fault.loss:
        effects.append(f"loses {fault.loss * 100:.3g}%")
    if fault.delay_ms:
        jitter = f"±{fault.jitter_ms}ms" if fault.jitter_ms else ""
        effects.append(f"delays {fault.delay_ms}ms{jitter}")
    if fault.duplicate:
        effects.append(f"doubles {fault.duplicate * 100:.3g}%")
    if fault.is_selective:
        limit = f"the first {fault.first} " if fault.first else ""
        kind = f"{fault.messages} messages" if fault.messages else "messages"
        if fault.first == 1 and fault.has_shared_count:
            limit, kind = "the first ", "message"
        effects.append(f"only {limit}{kind}")
    return ", ".join(effects)
