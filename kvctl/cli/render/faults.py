"""What an injected fault does, in words."""

from __future__ import annotations

import time
from collections.abc import Iterable

from kvctl.cluster.faults.links import link_words
from kvctl.text.durations import format_duration
from kvctl_node.protocol.link_fault import LinkFault

LINKS_SHOWN_MAX = 6


def links_of(fault: LinkFault) -> str:
    """`n1<>n2 n1>n3`, shortened."""
    words = link_words(fault.links)
    if len(words) > LINKS_SHOWN_MAX:
        return f"{' '.join(words[:LINKS_SHOWN_MAX])} and {len(words) - LINKS_SHOWN_MAX} more"
    return " ".join(words)


def effect_of(fault: LinkFault) -> str:
    """`loses 10%, delays 200ms±50ms`."""
    words = []
    if fault.drop:
        words.append("cut")
    if fault.loss:
        words.append(f"loses {fault.loss * 100:.3g}%")
    if fault.delay_ms:
        jitter = f"±{fault.jitter_ms}ms" if fault.jitter_ms else ""
        words.append(f"delays {fault.delay_ms}ms{jitter}")
    if fault.duplicate:
        words.append(f"doubles {fault.duplicate * 100:.3g}%")
    if fault.is_selective:
        some = f"the first {fault.first} " if fault.first else ""
        kind = f"{fault.messages} messages" if fault.messages else "messages"
        words.append(f"only {some}{kind}")
    return ", ".join(words)


def end_of(fault: LinkFault) -> str:
    if fault.expires_ms is None:
        return "when healed"
    return f"in {format_duration(max(0.0, fault.expires_ms / 1000 - time.time()))}"


def in_force_note(faults: Iterable[LinkFault]) -> str:
    """List the active faults and the command that removes them."""
    told = [f"{one.id} ({effect_of(one)}: {links_of(one)})" for one in faults]
    many = len(told) > 1
    return (
        f"active {'faults' if many else 'fault'}: {', '.join(told)}; "
        f"run `kvctl heal` to remove {'them' if many else 'it'}"
    )
