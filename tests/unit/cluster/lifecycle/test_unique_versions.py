"""Tests for deciding whether a key's discarded copies hold a version that the others lack."""

from collections.abc import Iterable
from random import Random

from kvctl.cluster.lifecycle.unique_versions import Copy, adds_version
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    StoredObject,
    encode_object,
    merge_objects,
    put_version,
)
from kvctl_node.causality.idempotency import (
    IdempotencyLog,
    IdempotencyRecord,
    encode_idempotency_log,
)
from kvctl_node.causality.register import Proposal

NODES = ("n1", "n2", "n3", "n4")


def copy_of(stored: StoredObject, recent: bytes = b"") -> Copy:
    return Copy((0, b"k"), "", encode_object(stored), recent)


def overwrite(stored: StoredObject, node: str, value: bytes | None, **options: object):
    return put_version(stored, value, actor=node, seen=stored.context, stamp_ms=1, **options)[0]


class History:
    """Random writes and repairs of one key, with a model that tracks each write's ancestors."""

    def __init__(self, rng: Random) -> None:
        self.stored = dict.fromkeys(NODES, EMPTY_OBJECT)
        self.known: dict[str, frozenset[int]] = dict.fromkeys(NODES, frozenset())
        self.ancestors: dict[int, frozenset[int]] = {}
        self.kinds: dict[int, str] = {}
        for step in range(1, rng.randint(2, 12)):
            node, peer = rng.sample(NODES, 2)
            kind = rng.choice(["put", "put", "delete", "expired", "repair", "repair", "repair"])
            if kind == "repair":
                self.stored[node] = merge_objects(self.stored[node], self.stored[peer])
                self.known[node] |= self.known[peer]
                continue
            self.stored[node] = overwrite(
                self.stored[node],
                node,
                None if kind == "delete" else b"v",
                request=(1, step),
                expires_ms=2 if kind == "expired" else None,
            )
            self.ancestors[step], self.kinds[step] = self.known[node], kind
            self.known[node] |= {step}

    def copies(self, nodes: Iterable[str]) -> list[Copy]:
        return [copy_of(self.stored[node]) for node in nodes if self.known[node]]

    def visible(self, nodes: Iterable[str]) -> set[int]:
        known = set().union(*(self.known[node] for node in nodes))
        latest = known.difference(*(self.ancestors[write] for write in known))
        unexpired = {write for write in latest if self.kinds[write] != "expired"}
        return unexpired if any(self.kinds[write] == "put" for write in unexpired) else set()


def test_copies_count_exactly_if_a_read_would_change_without_them() -> None:
    verdicts = set()
    for seed in range(400):
        history = History(Random(seed))
        for count in range(1, len(NODES) + 1):
            lost, kept = NODES[:count], NODES[count:]
            expected = history.visible(kept) != history.visible(NODES)
            assert adds_version(history.copies(lost), history.copies(kept)) == expected, seed
            verdicts.add(expected)
    assert verdicts == {True, False}


def test_the_first_attempt_of_a_retried_write_is_not_a_version_of_its_own() -> None:
    first = copy_of(overwrite(EMPTY_OBJECT, "n1", b"v", request=(7, 1)))
    retry = overwrite(EMPTY_OBJECT, "n2", b"v", request=(7, 1), attempt=1)
    assert not adds_version([first], [copy_of(retry)])
    later = overwrite(retry, "n2", b"w", request=(7, 2))
    log = IdempotencyLog(applied=(IdempotencyRecord(1, 7, 1, "n2", 1, 1, 0),))
    assert not adds_version([first], [copy_of(later, encode_idempotency_log(log))])
    assert adds_version([first], [copy_of(later)]), "nothing shows that the write was retried"


def test_a_linearizable_write_is_the_same_under_a_higher_ballot() -> None:
    chosen = copy_of(Proposal(3, 3, b"v", (7, 1), 1).to_object())
    assert not adds_version([copy_of(Proposal(5, 3, b"v", (7, 1), 1).to_object())], [chosen])
    assert adds_version([copy_of(Proposal(5, 5, b"v", (7, 2), 1).to_object())], [chosen])
