"""Sample data for the detail pages: siblings, Merkle trees, logs and events."""

from typing import Any

from kvctl.analysis.cluster_view.observation import KeyConflict, Observation, SiblingVersion
from kvctl.analysis.keys.write_clock import WriteClock
from kvctl.analysis.merkle.merkle_diff import (
    KeyDiff,
    LevelDiff,
    SubtreeDiff,
    TreeLevel,
    TreePosition,
)
from kvctl.dashboard.node_queries import LogLine
from tests.dashboard.dashboard_pilot import FakeLookups
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS, event

CART = KeyConflict(
    "cart:7",
    (("n1", 4), ("n2", 2), ("n4", 1)),
    (
        SiblingVersion(("n1", 4), "apple\nbread\n", clock=WriteClock(saw={"n1": 4, "n2": 1})),
        SiblingVersion(
            ("n2", 2), "apple\nmilk\n", clock=WriteClock(saw={"n1": 2, "n2": 2, "n4": 1})
        ),
    ),
)
DELETED_USER = KeyConflict(
    "user:1",
    (("n3", 2), ("n5", 1)),
    (SiblingVersion(("n3", 2), None), SiblingVersion(("n5", 1), "Ada")),
)
CART_SIBLINGS = {("n1", 4): b"apple\nbread\n", ("n2", 2): b"apple\nmilk\n"}
"""The stored siblings of `CART`."""


def exchange_status(state: str, **fields: Any) -> dict[str, Any]:
    """Return the status of an anti-entropy exchange between n1 and n2, as n1 reports it."""
    return {"a": "n1", "b": "n2", "state": state, "finished": state != "comparing", **fields}


def merkle_lookups(*conflicts: KeyConflict) -> FakeLookups:
    """Return lookups in which n1 and n2 differ on one key, in leaf 17 of token range 3."""
    pair = ("n1", "n2")
    levels = (
        (TreeLevel.ROOT, 0, 1, 0),
        (TreeLevel.GROUPS, 0, 2, 0),
        (TreeLevel.PARTITIONS, 0, 20, 3),
    )
    reader = FakeLookups(*conflicts)
    for level, parent, count, differs in (*levels, (TreeLevel.LEAVES, 3, 64, 17)):
        position = TreePosition(pair, level, parent)
        hashes = (("a" * 32, "b" * 32 if n == differs else "a" * 32) for n in range(count))
        first = parent * 64
        children = tuple(SubtreeDiff(first + n, hash_pair) for n, hash_pair in enumerate(hashes))
        reader.levels[position] = LevelDiff(position, children)
    keys = TreePosition(pair, TreeLevel.KEYS, 3 * 64 + 17)
    different = KeyDiff("user:1", ("1", None), ("n1:2 n2:1", None))
    same = KeyDiff("user:9", ("2", "2"), ("n4:1", "n4:1"))
    reader.levels[keys] = LevelDiff(keys, keys=(different, same))
    return reader


def log_lines() -> list[LogLine]:
    """Return log lines from two nodes, with one entry of each severity."""
    at = "2026-01-01T10:00:0{}.000Z"
    return [
        LogLine("n1", 1, at.format(1), at.format(1) + " INFO node.main: n1 serves"),
        LogLine("n2", 1, at.format(2), at.format(2) + " WARNING node.x: the disk is slow"),
        LogLine("n2", 2, at.format(2), "  and more about it"),
        LogLine("n1", 2, at.format(3), at.format(3) + " ERROR node.y: \x1b[2J it broke"),
    ]


def sample_events() -> list[Observation]:
    """Return events in which n3 starts and n1 notices, followed by three unrelated events."""
    member = {"member": "n3", "generation": 1}
    return [
        event("n3", 1, "node_started", at_ms=BEGAN_MS + 100),
        event("n1", 1, "member_alive", at_ms=BEGAN_MS + 300, after={"n3": 1}, **member),
        event("n2", 1, "hint_stored", at_ms=BEGAN_MS + 900, target="n5", count=1, queued=4),
        event("n2", 2, "sibling_created", at_ms=BEGAN_MS + 950, key="cart:7"),
        event("n4", 1, "member_down", at_ms=BEGAN_MS + 999, member="n1", observers=["n4", "n5"]),
    ]
