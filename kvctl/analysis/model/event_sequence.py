"""The order of one node's events."""

from __future__ import annotations

from typing import NamedTuple


class EventPosition(NamedTuple):
    """The position of an event among those of its node.

    `seq` counts from 1 in each generation, so this orders them even if the node's clock is wrong.
    """

    generation: int
    seq: int
