"""Contract tests for `HintQueues`: queue changes commit or roll back with their turn."""

from tests.contracts.disks import Disk, record


def add(disk: Disk, target: str, key: bytes, since_ms: int = 1_000) -> int:
    return disk.engine.hints.add(target, 1, key, size_bytes=len(key), since_ms=since_ms)


def keys(disk: Disk, target: str, after: int = 0, limit: int = 10) -> list[bytes]:
    return [hint.key for hint in disk.engine.hints.page(target, after, limit)]


def test_hint_and_record_are_committed_atomically(disk: Disk) -> None:
    disk.engine.put(1, b"kept", record(1))
    number = add(disk, "n2", b"kept")
    disk.engine.commit()
    disk.engine.put(1, b"lost", record(2))
    disk.engine.hints.remove("n2", number)
    add(disk, "n2", b"lost")
    disk.crash()
    assert disk.engine.get(1, b"kept") == record(1) and disk.engine.get(1, b"lost") is None
    assert keys(disk, "n2") == [b"kept"]


def test_hint_removal_alone_is_durable(disk: Disk) -> None:
    number = add(disk, "n2", b"a")
    add(disk, "n3", b"b")
    disk.engine.commit()
    disk.engine.hints.remove("n2", number)
    assert keys(disk, "n2") == [], "the removal is visible before the commit"
    disk.engine.commit()
    disk.crash()
    assert keys(disk, "n2") == [] and keys(disk, "n3") == [b"b"]
    assert add(disk, "n2", b"a") > number, "hint numbers are never reused"


def test_an_uncommitted_removal_hides_only_its_hint(disk: Disk) -> None:
    numbers = [add(disk, "n2", key) for key in (b"a", b"b", b"c")]
    disk.engine.commit()
    disk.engine.hints.remove("n2", numbers[1])
    assert keys(disk, "n2", limit=2) == [b"a", b"c"]


def test_queue_is_paged_in_insertion_order(disk: Disk) -> None:
    numbers = [
        add(disk, "n2", key, since_ms=5_000 - index) for index, key in enumerate((b"c", b"a", b"b"))
    ]
    add(disk, "n1", b"d")
    disk.engine.hints.remove("n3", add(disk, "n3", b"never there"))
    disk.engine.commit()
    assert numbers == sorted(numbers)
    assert keys(disk, "n2", limit=2) == [b"c", b"a"]
    assert keys(disk, "n2", after=numbers[1]) == [b"b"]
    first, second = disk.engine.hints.queues()
    assert (first.target, second.target) == ("n1", "n2")
    assert (second.hints, second.bytes, second.oldest_ms) == (3, 3, 4_998)


def test_lookup_matches_target_number_and_key_before_and_after_a_commit(disk: Disk) -> None:
    hints, number = disk.engine.hints, add(disk, "n2", b"a")
    for _ in range(2):
        assert hints.contains("n2", number, b"a")
        assert not hints.contains("n3", number, b"a")
        assert not hints.contains("n2", number + 1, b"a")
        assert not hints.contains("n2", number, b"b")
        disk.engine.commit()
    hints.remove("n2", number)
    for _ in range(2):
        assert not hints.contains("n2", number, b"a")
        disk.engine.commit()
