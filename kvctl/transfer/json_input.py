"""The reader for JSON input. The first object determines which of these formats it has:

* kvctl's own records (`jsonl`);
* arbitrary objects, with the fields that `--key` and `--value` name (`json_objects`);
* one object that maps keys to values (`json_map`);
* an export of etcd or Consul (`etcd_consul_input`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import chain
from typing import IO

from kvctl.text.json_stream import Fragment
from kvctl.transfer import etcd_consul_input, json_map
from kvctl.transfer.json_objects import parse_object
from kvctl.transfer.jsonl import Fields, line_too_long, parse_fields, parse_record, read_lines
from kvctl.transfer.reader_types import (
    InputEntry,
    InputReport,
    LoadedRecord,
    ReadOptions,
    quote_text,
)
from kvctl_node.errors import InvalidRequestError

_Records = Iterable[LoadedRecord | InvalidRequestError]
_DESCRIPTIONS = {
    "map": "reading a JSON object as keys and values",
    "etcd": "reading an etcd export: decoding keys and values from base64",
    "consul": "reading a Consul export: decoding values from base64",
}


def read_json(
    stream: IO[bytes], options: ReadOptions, report: InputReport, *, is_array: bool
) -> Iterator[InputEntry]:
    """Yield an entry for each record. `is_array` is True if the input starts with `[`.

    Raise `InvalidRequestError` if the options conflict or the format is ambiguous.
    """
    texts = read_lines(stream)
    first = next(texts, None)
    if first is None:
        return
    start = [first]
    fields = _fields_if_valid(first[1])
    report.format = "json" if options.format == "auto" else options.format
    if options.key or options.value:
        if report.format != "json":
            raise InvalidRequestError(f"--key and --value do not apply to --format {report.format}")
        key = options.key or "key"
        value = f"field {quote_text(options.value)}" if options.value else "the entire object"
        report.description = (
            f"reading JSON objects: key is field {quote_text(key)}, value is {value}"
        )
        yield from _entries(
            chain(start, texts), lambda text: [parse_object(text, key, options.value, report)]
        )
        return
    if report.format == "json" and fields is not None and not fields.keys() & {"key", "key_base64"}:
        if exporter := etcd_consul_input.detect_exporter(fields):
            report.format = exporter
        elif not is_array and json_map.is_map(fields):
            # A sequence of such objects is a list of records without a `key` field, not a map.
            second = next(texts, None)
            if second is None:
                report.format = "map"
            else:
                start.append(second)
    report.description = _DESCRIPTIONS.get(report.format, "")
    parsers: dict[str, Callable[[bytes], _Records]] = {
        "json": lambda text: [parse_record(text, report.ignored_fields)],
        "map": json_map.parse_map,
        "etcd": partial(etcd_consul_input.parse_etcd, report=report),
        "consul": etcd_consul_input.parse_consul,
    }
    texts = chain(start, texts)
    if options.format == "auto" and report.format == "json":
        texts = _guard_against_exports(texts)
    yield from _entries(texts, parsers[report.format])


def _guard_against_exports(texts: Iterator[Fragment]) -> Iterator[Fragment]:
    """Yield `texts`, but raise `InvalidRequestError` if the first object is from a base64 export.

    Invalid lines before that object, such as log output, store nothing and are passed through.
    """
    for line, text in texts:
        fields = _fields_if_valid(text)
        if fields is not None:
            etcd_consul_input.reject_undecoded_export(fields)
            yield line, text
            break
        yield line, text
    yield from texts


def _fields_if_valid(text: bytes | None) -> Fields | None:
    try:
        return parse_fields(text or b"")
    except InvalidRequestError:
        return None  # The error is reported when the text is parsed as a record.


def _entries(texts: Iterable[Fragment], parse: Callable[[bytes], _Records]) -> Iterator[InputEntry]:
    for line, text in texts:
        if text is None:
            yield InputEntry(line, 0, line_too_long())
            continue
        size = len(text)
        try:
            for record in parse(text):
                yield InputEntry(line, size, record)
                size = 0
        except InvalidRequestError as error:
            yield InputEntry(line, size, error)
