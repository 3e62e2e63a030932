"""Tests for the path that the storage engine reports for a lookup."""

from pathlib import Path

import pytest

from kvctl_node.protocol.storage_paths import ReadPath
from tests.unit.node.storage.stores import key_position, open_engine, record, write_tables


def test_path_separates_false_positives_from_the_table_that_answered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    oldest, middle, newest = write_tables(tmp_path, range(1), range(1, 2), range(2, 3))
    engine = open_engine(tmp_path)
    monkeypatch.setattr(engine.tables.newest_first[1].bloom, "may_contain", lambda _: True)
    skipped = {"ruled_out": (newest.name,), "false_positives": (middle.name,)}
    assert engine.get_with_path(*key_position(0)) == (
        record(0),
        ReadPath(source="sstable", sstable=oldest.name, **skipped),  # type: ignore[arg-type]
    )
    assert (engine.stats().bloom_hits, engine.stats().row_cache_hits) == (1, 0)
    assert engine.get_with_path(*key_position(0)) == (record(0), ReadPath(source="row_cache"))
    assert (engine.stats().bloom_hits, engine.stats().row_cache_hits) == (1, 1)
    engine.close()


def test_span_of_an_earlier_release_has_no_path() -> None:
    assert ReadPath.from_attributes({"kvctl.key": "k"}) is None
