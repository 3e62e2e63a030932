"""Seeds that once found something, and what it was, and a few that meet what these do not.

They are run with every test run. What a seed does changes when the simulation draws differently;
so the mistake itself is kept as a scenario or a broken variant wherever that is possible. Then its
seed goes.
"""

from __future__ import annotations

from typing import Final

PINNED_SEEDS: Final = {
    38: "the answer to a repeated overwriting put claimed to have seen the put that came after it",
    130064: "the oracle had a write's second name supersede what those beside it had superseded",
    910119: "a node that restarted amid a move compared other partitions than its peers did",
    910721: "the oracle did not know that a restarted node sorts its hints by the map it had",
    12300467: "the oracle did not let an answer cover all attempts of a write that it superseded",
    16004646: "a vote that only a person could end was taken for a move that hangs",
    30025106: "the oracle counted a joiner toward every read, though its move was taken back",
    20002: "R = N, and W = 1",
    20003: "two nodes",
    20007: "members come and go while all processes die",
    20009: "disks that are wiped and put back",
    20012: "nearly every fault at once, in three nodes",
    20013: "R = W = 1, and clocks that are shortened",
}

PINNED_IN_CENTERS: Final = {
    82000318: "with all disks in doubt, a node compared itself with the same few peers for ever",
    91000552: "a member that was never heard of stayed down although its ping had just come",
    60000128: "a node gave another one's write a second dot, and that node used the dot again",
    3137: "the oracle had a put with a context supersede what that context had not seen",
    15000951: "the oracle thought that whoever has seen a dot also knows the id of its request",
    15002709: "the epilogue expected five slow messages to fit into the time of four",
}
"""The same for `--dc`."""
