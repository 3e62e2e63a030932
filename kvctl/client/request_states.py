"""The states of a request, and the transitions between them.

The state says what a request is waiting for, and `attempts` says where it has been. A request that
succeeds on its first node goes from NEW through ASSIGNED to DONE.

* A request has a `node` only in the states in `ON_NODE`. It keeps the last one when it is DONE.
* Every state but NEW ends at the request's deadline.
* A success of any attempt counts in every state, because an abandoned attempt can succeed late.
* The states in `FINISHING_STATES` lead only to each other and to DONE, so a write is finished on
  another replica at most once (see `dispatch`).
"""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final


class State(Enum):
    """What a request is waiting for."""

    NEW = auto()
    """To be submitted. In an ordered batch, that follows the previous request for its key."""
    HELD = auto()
    """For an earlier write of its key, which may still be applied (`write_order`)."""
    PACED = auto()
    """For room among the reads of large values (`read_window`)."""
    ASSIGNED = auto()
    """For the response of its `node`, or for that node's connection to accept the attempt."""
    DELAYED = auto()
    """For its `retry_at`, after which each sweep looks for a node."""
    SEARCHING = auto()
    """For a coordinator that reaches a quorum of primary replicas (`primary_search`)."""
    READING_STALE = auto()
    """For the primary replicas' own records, because the get has failed (`stale_reads`)."""
    FINISH_SEARCHING = auto()
    """As in SEARCHING, but for the retry of an unfinished write."""
    FINISH_ASSIGNED = auto()
    """As in ASSIGNED, but for the retry of an unfinished write."""
    FINISH_DELAYED = auto()
    """As in DELAYED, but for the retry of an unfinished write."""
    DONE = auto()
    """For nothing. The request has its `reply` or its `failure`."""


class Event(Enum):
    """The cause of a transition, other than the request's end."""

    KEY_BLOCKED = auto()
    """The write's key has a fence or an unfinished write."""
    READ_TOO_LARGE = auto()
    """The read's record is known or expected to exceed its share of the window."""
    NODE_CHOSEN = auto()
    """An attempt was queued for a node."""
    RETRY_LATER = auto()
    """No node can take the request now, or an abandoned attempt has to expire first."""
    LACKED_PRIMARIES = auto()
    """The node redirected the request, because it reaches too few primary replicas."""
    LEFT_UNFINISHED = auto()
    """The coordinator stored the write, and named the primary replicas that stayed silent."""
    NO_READ_QUORUM = auto()
    """A get that allows a stale value has run out of nodes or time."""


_ROUTED: Final = {Event.NODE_CHOSEN: State.ASSIGNED, Event.RETRY_LATER: State.DELAYED}
_STALE: Final = {Event.NO_READ_QUORUM: State.READING_STALE}
_FINISH_ROUTED: Final = {
    Event.NODE_CHOSEN: State.FINISH_ASSIGNED,
    Event.RETRY_LATER: State.FINISH_DELAYED,
}

TRANSITIONS: Final[Mapping[State, Mapping[Event, State]]] = {
    State.NEW: {**_ROUTED, Event.KEY_BLOCKED: State.HELD, Event.READ_TOO_LARGE: State.PACED},
    State.HELD: _ROUTED,
    State.PACED: {**_ROUTED, **_STALE},
    State.ASSIGNED: {
        **_ROUTED,
        **_STALE,
        Event.READ_TOO_LARGE: State.PACED,
        Event.LACKED_PRIMARIES: State.SEARCHING,
        Event.LEFT_UNFINISHED: State.FINISH_SEARCHING,
    },
    State.DELAYED: {**_ROUTED, **_STALE},
    State.SEARCHING: {**_ROUTED, **_STALE},
    State.READING_STALE: _STALE,
    State.FINISH_SEARCHING: _FINISH_ROUTED,
    State.FINISH_ASSIGNED: _FINISH_ROUTED,
    State.FINISH_DELAYED: _FINISH_ROUTED,
    # A request that has ended may still be in a list of requests that are being rerouted.
    State.DONE: dict.fromkeys(_ROUTED, State.DONE),
}
"""The next state, by state and event. In addition, every state can become DONE.

`Pending.move` applies this table. Only the two steps that every request takes bypass it, to save a
call: `RequestLoop.submit` assigns a NEW request directly, and a request that ends is set to DONE.
"""

ON_NODE: Final = (State.ASSIGNED, State.FINISH_ASSIGNED)
DELAYED_STATES: Final = (State.DELAYED, State.FINISH_DELAYED)
FINISHING_STATES: Final = (State.FINISH_SEARCHING, State.FINISH_ASSIGNED, State.FINISH_DELAYED)

# Accessing an enum member costs as much as a small function call, so hot paths use these.
ASSIGNED: Final = State.ASSIGNED
DONE: Final = State.DONE
