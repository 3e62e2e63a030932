"""Tests that dumps and backups keep the expiry of each set element and counter subtotal."""

import msgspec
import pytest

from kvctl.client import GetResult
from kvctl.transfer.formats.jsonl import (
    backup_line,
    parse_backup_line,
    parse_record,
    record_document,
)
from kvctl.transfer.formats.reader_types import with_new_dots
from kvctl_node.causality.backup_restore import encode_backup_object, restore_object
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.crdt import Updater, elements_of, total_of
from kvctl_node.causality.dvvset import EMPTY_OBJECT, encode_object, merge_objects
from kvctl_node.causality.expiry import without_expired
from kvctl_node.config import LimitsConfig
from kvctl_node.errors import InvalidRequestError


def create_concurrently(*values):
    """Return a counter or a set that three nodes created with different expiry times."""
    merged = EMPTY_OBJECT
    for node, value, expires_ms in zip("abc", values, (200, None, 100), strict=True):
        updater = Updater(EMPTY_OBJECT, f"{node}#1", 1, expires_ms)
        is_counter = isinstance(value, int)
        updated = updater.increment(value) if is_counter else updater.add(value, bytes_max=99)
        merged = merge_objects(merged, updated.stored)
    return merged


def result_of(stored):
    return GetResult(b"k", encode_object(stored), cluster_id="c")


def through_backup(result):
    return parse_backup_line(backup_line(result))[1]


def through_dump(result):
    return with_new_dots(parse_record(msgspec.json.encode(record_document(result))))


@pytest.mark.parametrize("export", [through_backup, through_dump])
@pytest.mark.parametrize(
    "values", [(5, 5, -3), (1, 0, 1), ([b"\xff", b"a"], [b"a"], [b"b"]), ([b"a"], [b"b"], [b"a"])]
)
def test_restored_value_equals_the_original_at_every_time(values, export):
    original = create_concurrently(*values)
    content = encode_backup_object(export(result_of(original)))
    restored = restore_object(
        content, EMPTY_CONTEXT, request=(1, 1), stamp_ms=1, limits=LimitsConfig(), allow_expiry=True
    )
    for now_ms in (99, 100, 200):
        before, after = (without_expired(item, now_ms).siblings for item in (original, restored))
        assert (total_of(after), elements_of(after)) == (total_of(before), elements_of(before))


@pytest.mark.parametrize("edit", [{"total": 7}, {"expires_ms": 300}])
def test_record_that_contradicts_its_groups_is_rejected(edit):
    document = record_document(result_of(create_concurrently(1, 2, 3))) | edit
    with pytest.raises(InvalidRequestError, match="does not match"):
        parse_record(msgspec.json.encode(document))


@pytest.mark.parametrize("fields", [{"type": "COUNTER", "total": 1}, {"elements": ["a"]}])
def test_hint_for_a_missing_or_misspelled_type_names_the_field(fields):
    with pytest.raises(InvalidRequestError) as caught:
        parse_record(msgspec.json.encode({"key": "k", **fields}))
    assert "`type`" in caught.value.hint
