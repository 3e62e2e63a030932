"""The selection of events that are also written to `node.log`, as sentences.

The log records changes in the state of the node and its peers. Events that a client request causes
directly, such as writes and read repairs, appear only in the event log, so requests never wait for
a log line.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from logging import ERROR, INFO, WARNING
from typing import Final

from kvctl_node.protocol.event_text import describe_action
from kvctl_node.protocol.events import (
    ChangeTakenBack,
    HintDelivered,
    HintStored,
    MapForced,
    MapLearned,
    MerkleRound,
    NodeEvent,
)
from kvctl_node.runtime.logs.node_log import LOGGER_NAME, REPEAT_KEY

_LEVELS_BY_COMPONENT: Final = {
    "gossip": {
        "member_alive": INFO,
        "peer_prompt": INFO,
        "peer_late": WARNING,
        "peer_unreachable": WARNING,
        "member_suspected": WARNING,
        "member_down": WARNING,
        "member_new_disk": WARNING,
        "message_refused": WARNING,
        "was_stalled": WARNING,
    },
    "hints": {
        "hint_stored": INFO,
        "hint_delivered": INFO,
        "hint_redirected": INFO,
        "hint_dropped": WARNING,
        "copies_brought_home": INFO,
    },
    "repair": {
        "keys_repaired": INFO,
        "copies_proven": INFO,
        "tombstone_reaped": INFO,
        "rebuild_started": INFO,
        "rebuild_finished": INFO,
        "screening_started": INFO,
        "screening_finished": INFO,
        "scrub_records_kept": WARNING,
        "forgotten_copies_dropped": INFO,
    },
    "topology": {
        "map_learned": INFO,
        "gain_started": INFO,
        "gain_finished": INFO,
        "member_left": INFO,
        "removed_from_cluster": INFO,
        "quorum_changed": INFO,
        "autoscale_decided": INFO,
        "change_taken_back": WARNING,
        "map_forced": WARNING,
        "removed_member_refused": WARNING,
        "map_differs": ERROR,
        "ring_differs": ERROR,
    },
    "storage": {
        "table_replaced": INFO,
        "disk_is_new": WARNING,
        "disk_is_older": WARNING,
        "table_given_up": WARNING,
        "quarantine_kept": WARNING,
        "scan_incomplete": WARNING,
        "copy_lost": ERROR,
        "table_quarantined": ERROR,
    },
    "faults": {"fault_set": WARNING, "fault_lifted": INFO},
}
NOTABLE_EVENTS: Final = {
    kind: (logging.getLogger(f"{LOGGER_NAME}.{component}"), level)
    for component, levels in _LEVELS_BY_COMPONENT.items()
    for kind, level in levels.items()
}
"""The logger and the level for each event kind that is always logged."""
_REQUESTED_REPAIR: Final = (logging.getLogger(f"{LOGGER_NAME}.repair"), INFO)


def log_notable_events(node: str, events: Iterable[NodeEvent]) -> None:
    """Log the events that an operator would look for, and skip the rest."""
    for event in events:
        if event.kind in NOTABLE_EVENTS:
            _log(node, event, *NOTABLE_EVENTS[event.kind])
        elif isinstance(event, MerkleRound) and event.trigger == "command":
            _log(node, event, *_REQUESTED_REPAIR)


def _log(node: str, event: NodeEvent, logger: logging.Logger, level: int) -> None:
    """Log one event, with a rate limit per subject so that one peer cannot crowd out another."""
    subject = (
        event.epoch
        if isinstance(event, MapLearned | MapForced | ChangeTakenBack)
        else event.subject
    )
    # The end of a long hint delivery has its own limit, so that it follows any suppressed lines.
    is_drained = isinstance(event, HintStored | HintDelivered) and not event.queued
    repeat_key = (event.kind, subject, is_drained)
    logger.log(level, "%s %s", node, describe_action(event), extra={REPEAT_KEY: repeat_key})
