"""Tests for parsing the records of counters and sets."""

import pytest

from kvctl.transfer.formats.jsonl import parse_record
from kvctl.transfer.formats.reader_types import LoadedRecord, RefusedRecordError


def test_a_record_with_a_value_stays_a_plain_value() -> None:
    ignored: set[str] = set()
    record = parse_record(b'{"key":"k","value":5,"type":"counter","elements":{}}', ignored)
    assert (record, ignored) == (LoadedRecord("k", (b"5",)), {"type", "elements"})


@pytest.mark.parametrize(
    "fields",
    [
        '"type":"counter"',
        '"type":"counter","total":1.5',
        '"type":"counter","total":"many"',
        '"type":"counter","total":1,"expires_ms":-1',
        '"type":"set","elements":[]',
        '"type":"set","elements":"abc"',
        '"type":"set","elements":["a",null]',
        '"type":"set","elements":["!"],"enc":"base64"',
        '"type":["set"],"elements":["a"]',
        '"siblings":[{"type":"counter","value":"1"},{"type":"counter","value":"2"}]',
        '"siblings":[{"type":"counter","value":"1","deleted":true}]',
        '"siblings":[{"value":"a"}],"typed_siblings":[{"value":"b"}]',
    ],
)
def test_a_malformed_counter_or_set_is_rejected(fields: str) -> None:
    with pytest.raises(RefusedRecordError):
        parse_record(f'{{"key":"k",{fields}}}'.encode())
