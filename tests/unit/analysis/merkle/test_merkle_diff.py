"""Tests for navigating the Merkle tree of a replica pair and comparing the two nodes' responses."""

from kvctl.analysis.merkle.merkle_diff import (
    LevelDiff,
    SubtreeDiff,
    TreeLevel,
    TreePosition,
    compare_children,
    compare_keys,
    compare_roots,
    trace_path,
)
from kvctl_node.protocol.admin_messages import HashesAnswer, KeyRow
from kvctl_node.replication.anti_entropy import merkle_pair
from kvctl_node.ring.partitioner import GROUP_PARTITIONS

PAIR = ("n1", "n2")


def hashes_response(*children: int, hashes: str = "") -> HashesAnswer:
    digits = "".join((digit * 32) for digit in hashes)
    return HashesAnswer(ready=True, children=children, hashes=digits)


def test_ascend_retraces_descend() -> None:
    positions = [TreePosition(PAIR)]
    for child in (0, 3, 3 * GROUP_PARTITIONS + 4, (3 * GROUP_PARTITIONS + 4) * 64 + 17):
        below = positions[-1].descend(child)
        assert below is not None
        positions.append(below)
    assert positions[-1].level is TreeLevel.KEYS
    assert positions[-1].descend(0) is None
    assert positions[-1].path == ["root", "group 96-127", "range 100", "leaf 17"]
    for above, below in zip(positions[-2::-1], positions[:0:-1], strict=True):
        assert below.ascend() == above
    assert positions[0].ascend() is None


def test_tree_levels_match_the_node_protocol() -> None:
    assert [int(level) for level in merkle_pair.MerkleLevel] == [0, 1, 2, 3]
    assert max(merkle_pair.MerkleLevel) + 1 == TreeLevel.KEYS


def test_children_are_compared_by_hash() -> None:
    children = compare_children(
        [hashes_response(5, 6, hashes="ab"), hashes_response(5, 6, hashes="ac")]
    )
    assert [(child.number, child.is_equal) for child in children] == [(5, True), (6, False)]


def test_children_reported_by_only_one_node_are_omitted() -> None:
    children = compare_children(
        [hashes_response(5, 6, hashes="ab"), hashes_response(6, hashes="b")]
    )
    assert [(child.number, child.is_equal) for child in children] == [(6, True)]


def test_roots_are_compared_only_if_both_nodes_report_one() -> None:
    roots = {"n1": {"n2": "a", "n3": "b", "n4": "c"}, "n2": {"n1": "x"}, "n3": {"n1": None}}
    assert compare_roots(roots) == {("n1", "n2"): False, ("n2", "n1"): False}


def test_target_that_is_not_in_the_tree_is_not_fetched() -> None:
    def look_up(position: TreePosition) -> LevelDiff:
        if position.level is TreeLevel.PARTITIONS:
            return LevelDiff(position, problem="n2 is not responding")
        return LevelDiff(position, (SubtreeDiff(0, ("a", "a")),))

    levels = trace_path(TreePosition(PAIR, TreeLevel.PARTITIONS, 7), look_up)
    assert levels[-1].position == TreePosition(PAIR, TreeLevel.PARTITIONS, 0)


def test_differing_keys_come_first_with_both_clocks() -> None:
    def key_row(key: bytes, digest: str, *clock: tuple[str, int]) -> KeyRow:
        return KeyRow(key=key, digest=digest, clock=clock, dots=clock)

    first = [
        key_row(b"a", "1", ("n1", 1)),
        key_row(b"b", "2", ("n1", 1), ("n2", 1)),
        key_row(b"\xff", "3"),
    ]
    second = [key_row(b"a", "1", ("n1", 1)), key_row(b"b", "9", ("n1", 1))]
    diffs = compare_keys([first, second])
    assert [(diff.key, diff.clocks) for diff in diffs] == [
        ("\\xff", ("", None)),
        ("b", ("n1:1 n2:1 (n1:1, n2:1)", "n1:1")),
        ("a", ("n1:1", "n1:1")),
    ]
