"""Tests of sorting a scan's records in a temporary file."""

import random
import weakref
from itertools import chain

import pytest

from kvctl.client import GetResult
from kvctl.client.results import KeyOnlyResult
from kvctl.errors import OutputError
from kvctl.extensions.cassandra.results import CassandraGetResult, Cell
from kvctl.extensions.targets.base import StoreRecord
from kvctl.transfer import key_sort
from kvctl.transfer.key_sort import HEAP_RECORDS_MAX, sorted_pages


def sort(records, limit=None):
    return list(chain.from_iterable(sorted_pages(([record] for record in records), limit)))


@pytest.mark.parametrize("limit", [None, 3, HEAP_RECORDS_MAX, HEAP_RECORDS_MAX + 1])
def test_records_come_back_in_byte_order(limit, monkeypatch):
    monkeypatch.setattr(key_sort, "_SCHEMA", f"{key_sort._SCHEMA} PRAGMA cache_size = 2;")
    rng = random.Random(1)
    keys = [rng.randbytes(rng.randrange(1, 4)) for _ in range(1500)]
    records = [StoreRecord(key, (b"%d" % number,)) for number, key in enumerate(keys)]
    assert sort(records, limit) == sorted(records, key=lambda record: record.key)[:limit]


def test_each_kind_of_record_keeps_its_type_and_state():
    records = [
        GetResult(b"a", b"content", cluster_id="id", failover_dc="west"),
        KeyOnlyResult(b"b", b"", cluster_id="id"),
        CassandraGetResult(b"c", Cell(b"value", 17, expires_ms=5), found=True, coordinator="n2"),
    ]
    found = [(type(record), vars(record)) for record in sort(reversed(records))]
    assert found == [(type(record), vars(record)) for record in records]


@pytest.mark.parametrize("limit", [None, 3, HEAP_RECORDS_MAX + 1])
def test_records_are_not_kept_in_memory(limit):
    alive, sizes = weakref.WeakSet(), []

    def records():
        for number in reversed(range(200)):
            alive.add(record := GetResult(b"%03d" % number, b"", cluster_id=""))
            sizes.append(len(alive))
            yield record

    assert [record.key for record in sort(records(), limit)[:2]] == [b"000", b"001"]
    assert max(sizes) < 10


def test_a_full_disk_is_reported_with_a_hint(monkeypatch):
    monkeypatch.setattr(key_sort, "_SCHEMA", f"{key_sort._SCHEMA} PRAGMA max_page_count = 8;")
    with pytest.raises(OutputError, match="disk is full") as raised:
        sort(StoreRecord(b"%d" % number, (bytes(4096),)) for number in range(20))
    assert "TMPDIR" in raised.value.hint
