"""Tests for the records that `load` cannot read, and the fields that it skips."""

import pytest

from kvctl.transfer.formats.input_stream import ENCODING_HINT
from kvctl.transfer.formats.jsonl import parse_record
from kvctl.transfer.formats.reader_types import LoadedRecord
from kvctl_node.errors import InvalidRequestError


@pytest.mark.parametrize(
    ("line", "is_encoding"),
    [
        ('{"key":"café","value":"v"}'.encode("latin-1"), True),
        ('{"key":"café" "value":"v"}'.encode(), False),
    ],
)
def test_only_a_record_that_is_not_utf_8_gets_the_hint_about_encodings(
    line: bytes, is_encoding: bool
) -> None:
    with pytest.raises(InvalidRequestError, match=r"invalid record: (?!None)") as raised:
        parse_record(line)
    assert raised.value.hint
    assert (raised.value.hint == ENCODING_HINT) == is_encoding


def test_the_output_of_a_stale_read_has_no_unknown_fields() -> None:
    ignored: set[str] = set()
    line = b'{"key":"k","value":"v","possibly_stale":true,"missing_primaries":["n1"]}'
    assert (parse_record(line, ignored), ignored) == (LoadedRecord("k", (b"v",)), set())
