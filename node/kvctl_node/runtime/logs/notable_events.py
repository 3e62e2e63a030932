"""The selection of events that are also written to `node.log`, as sentences.

The log records changes in the state of the node and its peers. Events that a client request causes
directly, such as writes and read repairs, appear only in the event log, so requests never wait for
a log line.
"""

import logging
from collections.abc import Iterable
from logging import ERROR, INFO, WARNING
from typing import Final

from kvctl_node.protocol import events
from kvctl_node.protocol.event_text import describe_action
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.runtime.logs.node_log import LOGGER_NAME, REPEAT_KEY

_LEVELS_BY_COMPONENT: Final[dict[str, dict[type[NodeEvent], int]]] = {
    "gossip": {
        events.MemberAlive: INFO,
        events.PeerPrompt: INFO,
        events.PeerLate: WARNING,
        events.PeerUnreachable: WARNING,
        events.MemberSuspected: WARNING,
        events.MemberDown: WARNING,
        events.MemberNewDisk: WARNING,
        events.MessageRefused: WARNING,
        events.WasStalled: WARNING,
    },
    "hints": {
        events.HintStored: INFO,
        events.HintDelivered: INFO,
        events.HintRedirected: INFO,
        events.HintDropped: WARNING,
        events.CopiesBroughtHome: INFO,
    },
    "repair": {
        events.KeysRepaired: INFO,
        events.CopiesProven: INFO,
        events.TombstoneReaped: INFO,
        events.RebuildStarted: INFO,
        events.RebuildFinished: INFO,
        events.ScreeningStarted: INFO,
        events.ScreeningFinished: INFO,
        events.ScrubRecordsKept: WARNING,
        events.ForgottenCopiesDropped: INFO,
    },
    "topology": {
        events.MapLearned: INFO,
        events.GainStarted: INFO,
        events.GainFinished: INFO,
        events.MemberLeft: INFO,
        events.RemovedFromCluster: INFO,
        events.QuorumChanged: INFO,
        events.AutoscaleDecided: INFO,
        events.ChangeTakenBack: WARNING,
        events.MapForced: WARNING,
        events.RemovedMemberRefused: WARNING,
        events.MapDiffers: ERROR,
        events.RingDiffers: ERROR,
    },
    "storage": {
        events.TableReplaced: INFO,
        events.DiskIsNew: WARNING,
        events.DiskIsOlder: WARNING,
        events.TableGivenUp: WARNING,
        events.QuarantineKept: WARNING,
        events.ScanIncomplete: WARNING,
        events.CopyLost: ERROR,
        events.TableQuarantined: ERROR,
    },
    "faults": {events.FaultSet: WARNING, events.FaultLifted: INFO},
}
NOTABLE_EVENTS: Final = {
    kind: (logging.getLogger(f"{LOGGER_NAME}.{component}"), level)
    for component, levels in _LEVELS_BY_COMPONENT.items()
    for kind, level in levels.items()
}
"""The logger and the level for each event kind that is always logged."""
_REQUESTED_REPAIR: Final = (logging.getLogger(f"{LOGGER_NAME}.repair"), INFO)


def log_notable_events(node: str, recorded: Iterable[NodeEvent]) -> None:
    """Log the events that an operator would look for, and skip the rest."""
    for event in recorded:
        if type(event) in NOTABLE_EVENTS:
            _log(node, event, *NOTABLE_EVENTS[type(event)])
        elif isinstance(event, events.MerkleRound) and event.trigger == "command":
            _log(node, event, *_REQUESTED_REPAIR)


def _log(node: str, event: NodeEvent, logger: logging.Logger, level: int) -> None:
    """Log one event, with a rate limit per subject so that one peer cannot crowd out another."""
    subject = (
        event.epoch
        if isinstance(event, events.MapLearned | events.MapForced | events.ChangeTakenBack)
        else event.subject
    )
    # The end of a long hint delivery has its own limit, so that it follows any suppressed lines.
    is_drained = isinstance(event, events.HintStored | events.HintDelivered) and not event.queued
    repeat_key = (event.kind, subject, is_drained)
    logger.log(level, "%s %s", node, describe_action(event), extra={REPEAT_KEY: repeat_key})
