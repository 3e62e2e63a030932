"""The slow disks behind a failed request, according to the nodes' event logs.

A node responds to nothing while it commits, so a poll may find it only unresponsive. It logs each
stall between two commits, however, and its log can be read at any time.
"""

import time
from collections.abc import Iterable
from contextlib import closing

from kvctl.analysis.event_format import blames_disk
from kvctl.engine.base import Engine
from kvctl.engine.event_parsing import read_event
from kvctl.engine.roles import Events
from kvctl.health.impairments import CLIENT_TIMEOUT_MS
from kvctl.text.durations import format_duration
from kvctl.text.node_names import summarize_list
from kvctl_node.errors import StoreError
from kvctl_node.membership.pace import COMMITS_PER_WRITE
from kvctl_node.protocol.events import WasStalled


def name_slow_disks(engine: Engine, error: StoreError) -> None:
    """Add the disks that have just stalled their nodes to an error's message."""
    if not isinstance(engine, Events):
        return
    now_ms = time.time_ns() // 1_000_000
    try:
        with closing(engine.events()) as logs:
            commits_ms = {
                name: commit_ms
                for name, log in logs.by_name.items()
                if (commit_ms := _recent_commit_ms(log.new_lines(), now_ms))
            }
    except StoreError, OSError:
        return  # The request's own error matters more.
    if commits_ms:
        longest = format_duration(max(commits_ms.values()) / 1000)
        error.message += (
            f"; the disk is slow on {summarize_list(commits_ms)} (commits take up to {longest})"
        )


def _recent_commit_ms(lines: Iterable[bytes], now_ms: int) -> int:
    """Return the commit time that explains a node's last stall, or 0 if none does or it is old."""
    stalls = [line for line in lines if b'"was_stalled"' in line]
    stall = read_event(stalls[-1]) if stalls else None
    if not (isinstance(stall, WasStalled) and stall.commit_ms and blames_disk(stall)):
        return 0
    # An event is written after its turn's commit, and the next one a commit later.
    age_max_ms = CLIENT_TIMEOUT_MS + COMMITS_PER_WRITE * stall.commit_ms
    return stall.commit_ms if abs(now_ms - stall.at_ms) <= age_max_ms else 0
