"""The pending hints that `system_views.pending_hints` omits.

That table lists only closed hint files. A node closes its open files every ten seconds, but only
those for targets that it considers up. The hints for a node that is already marked down are thus
invisible over CQL until it returns, unless they fill a file (128 MiB by default).
"""

import re
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from kvctl.engine.node_survey import NodeReport, PendingHints

CLOSE_INTERVAL_S = 10.0
_FILE_NAME = re.compile(r"(?P<host_id>[0-9a-f-]{36})-(?P<created_ms>\d+)-\d+\.hints")

HintsDirectory = Callable[[str], Path]
"""A function from a node's name to the directory of its hint files."""


def with_unlisted_hints(node: NodeReport) -> tuple[PendingHints, ...] | None:
    """Return a node's pending hints, including those that CQL may not list.

    Each suspect or down peer that has no listed hints gets an entry with unknown counts.
    """
    if node.hints is None:
        return None
    listed = {hints.target for hints in node.hints}
    unlisted = (
        PendingHints(peer, None, None)
        for peer, view in (node.gossip or {}).items()
        if view.liveness in ("suspect", "down") and peer not in listed
    )
    return (*node.hints, *unlisted)


def read_hint_files(directory: Path, names: Mapping[str, str]) -> tuple[PendingHints, ...]:
    """List a local node's hint files, including open ones. `names` maps host IDs to node names."""
    created_ms: dict[str, list[int]] = {}
    for path in sorted(directory.glob("*.hints")):
        if match := _FILE_NAME.fullmatch(path.name):
            target = names.get(match["host_id"], match["host_id"])
            created_ms.setdefault(target, []).append(int(match["created_ms"]))
    now_ms = round(time.time() * 1000)
    return tuple(
        PendingHints(target, len(times), max(0, now_ms - min(times)))
        for target, times in created_ms.items()
    )
