"""Tests for the comparison of a key's copies, and for the table that shows it."""

from kvctl.analysis.keys.copy_table import CopyRow, copy_rows, plain_rows
from kvctl.analysis.keys.key_verdict import describe_verdict
from kvctl.engine.key_copies import KeyCopies, Reading
from kvctl_node.causality.crdt import Updater
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    StoredObject,
    encode_object,
    merge_objects,
    put_version,
)
from kvctl_node.causality.register import Proposal
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.protocol.inspect_messages import CopyAnswer, KeyPlacement

NODES = ("n1", "n2", "n3", "n4")
CONFIG = ClusterConfig(nodes=tuple(map(NodeSpec, NODES)), linearizable=("lock",))
PLACEMENT = KeyPlacement(1, NODES[:3])
NO_COPY = Reading("up", CopyAnswer(placement=PLACEMENT))


def write(
    actor: str, value: bytes | None, over: StoredObject = EMPTY_OBJECT, **options: int
) -> StoredObject:
    return put_version(over, value, actor=actor, seen=over.context, stamp_ms=1, **options)[0]


def holds(stored: StoredObject, now_ms: int | None = None) -> Reading:
    answer = CopyAnswer(content=encode_object(stored), placement=PLACEMENT, now_ms=now_ms)
    return Reading("up", answer)


def compare(*readings: Reading, key: bytes = b"k") -> KeyCopies:
    by_node = dict.fromkeys(NODES, NO_COPY) | dict(zip(NODES, readings, strict=False))
    return KeyCopies(CONFIG, key, by_node, now_ms=0)


def rows(copies: KeyCopies) -> list[CopyRow]:
    nodes = copies.document.nodes.values()
    return [row for copy in nodes for row in copy_rows(copies, copy, bytes.decode)]


def test_a_concurrent_write_is_not_said_to_supersede() -> None:
    apple = write("n1#1", b"apple")
    copies = compare(holds(apple), holds(write("n2#1", None, apple)), holds(write("n3#1", b"milk")))
    assert [(row.value, row.comparison) for row in rows(copies)] == [
        ("apple", "superseded by n2:1; lacks n3:1"),
        ("(tombstone)", "concurrent with n3:1"),
        ("milk", "concurrent with n2:1"),
    ]


def test_each_comparison_is_about_the_version_in_its_row() -> None:
    apple, bread = write("n1#1", b"apple"), write("n2#1", b"bread")
    both = holds(merge_objects(apple, bread))
    after_apple, after_bread = write("n3#1", b"milk", apple), write("n4#1", b"eggs", bread)

    def comparisons(*others: StoredObject) -> list[str]:
        return [row.comparison for row in rows(compare(both, *map(holds, others)))[:2]]

    assert comparisons(after_apple) == ["superseded by n3:1", "concurrent with n3:1"]
    assert comparisons(after_bread) == ["concurrent with n4:1", "superseded by n4:1"]
    assert comparisons(after_apple, after_bread) == ["superseded by n3:1", "superseded by n4:1"]


def test_writes_before_and_after_a_lost_disk_get_distinct_dots() -> None:
    copies = compare(holds(write("n1#2", b"after")), holds(write("n1#1", b"before")))
    assert [row.version for row in rows(copies)] == ["n1:2", "n1:1", "-"]
    assert copies.document.nodes["n2"].lacks == (("n1", 2),)


def test_unknown_copies_are_kept_apart_from_missing_ones() -> None:
    silent, corrupt = Reading("paused", problem="paused"), Reading("up", CopyAnswer(error="bad"))
    document = compare(NO_COPY, silent, corrupt, silent).document
    assert [(copy.result, copy.values) for copy in document.nodes.values()] == [
        ("no copy", ()),
        ("no answer", None),
        ("unreadable", None),
        ("no answer", None),
    ]
    assert not document.converged


def test_expiry_follows_the_clock_of_the_nodes() -> None:
    stored = write("n1#1", b"token", expires_ms=50)
    assert compare(holds(stored, now_ms=49)).document.nodes["n1"].values == (b"token",)
    expired = compare(holds(stored, now_ms=50))
    assert expired.document.nodes["n1"].values == () and rows(expired)[0].value == "token (expired)"


def test_annotations_are_kept_apart_from_values() -> None:
    added = Updater(EMPTY_OBJECT, "n1#1", 0, None).add([b"a", b"b"], bytes_max=1000).stored
    removed = Updater(added, "n1#1", 0, None).remove([b"a"]).stored
    lookalike = write("n2#1", b"(tombstone)", expires_ms=30_000)
    values = [row.value for row in rows(compare(holds(removed), holds(lookalike)))]
    assert values == ["{b}", "(removal marker)", "'(tombstone)' (TTL 30s)", "(no copy)"]


def test_roles_come_from_the_newest_topology() -> None:
    moved = Reading("up", CopyAnswer(placement=KeyPlacement(2, NODES[1:], former=("n1",))))
    nodes = compare(NO_COPY, moved).document.nodes
    assert (nodes["n1"].role, nodes["n4"].role) == ("former", "replica")


def test_a_proposal_shows_its_revision_and_ballot() -> None:
    proposals = (Proposal(ballot, 1, b"ann", (1, 1), 0).to_object() for ballot in (1, 3))
    first, second, _ = rows(compare(*map(holds, proposals), key=b"lock"))
    assert (second.version, second.comparison) == ("revision 1, ballot 3", "highest ballot seen")
    assert first.comparison == "lacks ballot 3"


def test_versions_are_siblings_only_once_a_node_holds_them_together() -> None:
    bread, milk, eggs = (write(f"{node}#1", node.encode()) for node in NODES[:3])
    both = merge_objects(bread, milk)
    assert compare(holds(bread), holds(milk)).document.verdict == "concurrent"
    assert compare(holds(both), holds(eggs)).document.verdict == "concurrent"
    met = compare(holds(bread), holds(both))
    assert (met.document.verdict, rows(met)[0].comparison) == ("siblings", "lacks n2:1")
    assert "n2" in describe_verdict(met) and "n1" not in describe_verdict(met)


def test_versions_that_a_read_would_combine_or_hide_are_no_conflict() -> None:
    actors = ("n1#1", "n2#1")
    pairs = [
        [Updater(EMPTY_OBJECT, actor, 0, None).increment(1).stored for actor in actors],
        [write(actor, None) for actor in actors],
        [write("n1#1", b"token", expires_ms=50), write("n2#1", b"milk")],
    ]
    for pair in pairs:
        assert compare(*(holds(stored, now_ms=50) for stored in pair)).document.verdict == "stale"


def test_the_verdict_does_not_vouch_for_a_replica_that_was_not_read() -> None:
    apple, silent = holds(write("n1#1", b"apple")), Reading("paused", problem="paused")
    cases = {
        "converged": compare(apple, apple, apple),
        "stale": compare(apple, NO_COPY, silent),
        "unknown": compare(apple, apple, silent),
        "absent": compare(),
    }
    for verdict, copies in cases.items():
        assert copies.document.verdict == verdict and verdict in describe_verdict(copies)
    assert compare(NO_COPY, NO_COPY, NO_COPY, silent).document.verdict == "unknown"


def test_a_clock_omits_the_writes_from_before_a_lost_disk() -> None:
    before = write("n2#1", b"b", write("n1#1", b"a"))
    copies = compare(holds(before), holds(write("n2#2", b"c")), Reading("paused", problem="paused"))
    assert [row.clock for row in rows(copies)] == ["{n1:1 n2:1}", "{n2:2} (n2:1 unseen)", "-"]
    assert [copy.clock for copy in copies.document.nodes.values()][1:] == [(("n2", 2),), None]


def test_plain_rows_keep_their_columns() -> None:
    copies = compare(holds(write("n1#1", b"bread")), holds(write("n2#1", b"milk")))
    assert list(plain_rows(copies, copies.document.nodes["n1"], bytes.decode)) == [
        ("n1", "replica", "n1:1", "bread", "-", "lacks n2:1")
    ]
