"""Tests that the row cache is bounded and never returns a wrong record."""

from pathlib import Path

from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.ports import Record
from kvctl_node.storage.sstable.record_codec import ABSENT
from kvctl_node.storage.sstable.row_cache import CACHE_ENTRY_OVERHEAD_BYTES, RowCache
from tests.unit.node.storage.stores import flush, has_records, key, open_engine, write_tables

BUDGET = 40 * CACHE_ENTRY_OVERHEAD_BYTES


@given(asked=st.lists(st.integers(0, 200), max_size=600), size=st.sampled_from([0, 100, 5000]))
def test_cache_returns_stored_value_or_misses_and_stays_bounded(
    asked: list[int], size: int
) -> None:
    cache = RowCache(BUDGET)
    for number in asked:
        expected = Record(b"%d" % number + b"." * size, b"") if number % 3 else None
        found = cache.get(key(number))
        assert found is ABSENT or found == expected
        if found is ABSENT:
            cache.put(key(number), expected)
        kept = [r for part in (cache._young, cache._old) for r in part.values()]
        used = sum(CACHE_ENTRY_OVERHEAD_BYTES + len(r.content if r else b"") for r in kept)
        assert used <= BUDGET + 2 * (CACHE_ENTRY_OVERHEAD_BYTES + size + 10)


def test_frequently_read_entry_is_not_evicted() -> None:
    cache = RowCache(BUDGET)
    cache.put(key(0), None)
    for number in range(1, 1000):
        assert cache.get(key(0)) is None
        cache.put(key(number), None)
    assert cache.get(key(1)) is ABSENT


def test_repeated_reads_hit_table_once(tmp_path: Path) -> None:
    write_tables(tmp_path, range(1))
    engine = open_engine(tmp_path)
    for _ in range(3):
        assert has_records(engine, [0])
        assert engine.get(1, b"absent") is None
    stats = engine.stats()
    assert (stats.bloom_hits, stats.bloom_false_positives) == (1, 0)
    assert stats.bloom_negatives == 3, "absent keys are not cached; the Bloom filter is as fast"
    engine.close()


def test_newer_version_is_not_shadowed_by_cache_after_flush(tmp_path: Path) -> None:
    engine = open_engine(tmp_path)
    for version in range(3):
        newest = Record(b"%d" % version, b"")
        assert engine.get(1, b"later-%d" % version) is None
        engine.put(1, b"later-%d" % version, newest)
        engine.put(1, b"k", newest)
        engine.drop(1, b"gone") if version else engine.put(1, b"gone", newest)
        flush(engine)
        assert engine.get(1, b"k") == engine.get(1, b"later-%d" % version) == newest
        assert (engine.get(1, b"gone") is None) == (version > 0)
        assert engine.stats().bloom_hits == 0, "freshly flushed records are served from the cache"
    engine.close()
