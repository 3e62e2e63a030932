"""The order of one node's events."""

from typing import NamedTuple


class EventPosition(NamedTuple):
    """The position of an event in its node's event stream.

    `seq` restarts at 1 in each generation. Together, the generation and `seq` order events even if
    the node's clock is wrong.
    """

    generation: int
    seq: int
