"""Seeds that once found something, and what it was, and a few that meet what these do not.

They are run with every test run. What a seed does changes when the simulation draws differently;
so the mistake itself is kept as a scenario or a broken variant wherever that is possible. Then its
seed goes, and so does one that passes when its mend is taken back.
"""

from __future__ import annotations

from typing import Final

PINNED_SEEDS: Final = {
    910119: "a node that restarted amid a move compared other partitions than its peers did",
    12300467: "the oracle did not let an answer cover all attempts of a write that it superseded",
    16004646: "a vote that only a person could end was taken for a move that hangs",
    30007230: "the oracle rejected the documented case of a retry whose request ID was evicted",
    20002: "R = N, and W = 1",
    20003: "two nodes",
    20007: "members come and go while all processes die",
    20009: "disks that are wiped and put back",
    20012: "nearly every fault at once, in three nodes",
    20013: "R = W = 1, and clocks that are shortened",
    130064: "six nodes",
}

PINNED_IN_CENTERS: Final = {
    15000951: "the oracle thought that whoever has seen a dot also knows the id of its request",
    15002709: "the epilogue expected five slow messages to fit into the time of four",
    82000318: "three sloppy centers that go dark, and disks that are wiped and put back",
    91000552: "three strict centers, with bad links and damaged records",
}
"""The same for `--dc`."""
