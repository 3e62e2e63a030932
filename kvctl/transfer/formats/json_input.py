"""The reader for JSON input. The first object determines which of these formats it has:

* kvctl's own records (`jsonl`);
* arbitrary objects, with the fields that `--key` and `--value` name (`json_objects`);
* one object that maps keys to values (`json_map`), or that holds a table (`json_tables`);
* the pages of a DynamoDB scan, each of which is such a table;
* an export of etcd or Consul (`etcd_consul_input`).
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import chain, islice
from typing import IO

from kvctl.text.json_stream import Fragment
from kvctl.transfer.formats import etcd_consul_input, json_map
from kvctl.transfer.formats.json_objects import apply_attributes, parse_object
from kvctl.transfer.formats.json_path import field_hint, find_field, is_scalar
from kvctl.transfer.formats.json_tables import (
    JsonTable,
    find_next_page_field,
    find_page,
    find_table,
)
from kvctl.transfer.formats.jsonl import (
    Fields,
    MalformedJsonError,
    MissingKeyError,
    line_too_long,
    parse_fields,
    parse_record,
    read_lines,
)
from kvctl.transfer.formats.key_template import DEFAULT_KEY, KeyTemplate
from kvctl.transfer.formats.reader_types import (
    InputEntry,
    InputReport,
    LoadedRecord,
    ReadOptions,
    normalize_name,
    quote_names,
    quote_text,
)
from kvctl.transfer.formats.record_attributes import find_attributes
from kvctl_node.errors import InvalidRequestError
from kvctl_node.shell_quoting import shell_join

_Records = Iterable[LoadedRecord | InvalidRequestError]
_OVERSIZED_HINT = (
    "if it holds many records, convert it to JSON Lines, where the limit applies to each record; "
    "for a map of keys to values, run `jq -c 'to_entries[]' FILE | kvctl load`"
)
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
    start = list(islice(texts, 1))
    if not start:
        return
    if options.is_dump:
        report.format = "json"
        parse = partial(_parse_dump_record, options, report)
        yield from _entries(chain(start, texts), parse)
        return
    fields = _fields_if_valid(start[0][1])
    report.format = "json" if options.format == "auto" else options.format
    key, names = options.key or DEFAULT_KEY, list(options.selected)
    if names and report.format != "json":
        raise InvalidRequestError(
            f"{key.option} and --value do not apply to --format {report.format}"
        )
    may_be_map = False
    if report.format == "json" and fields is not None and not _has_key(fields, options):
        if not names and (exporter := etcd_consul_input.detect_exporter(fields)):
            report.format = exporter
        elif not is_array:
            # A sequence of such objects is a list of records without a key, not a map or a table.
            start += islice(texts, 1)
            if len(start) > 1:
                may_be_map = fields.keys().isdisjoint(_fields_if_valid(start[1][1]) or ())
            elif table := _choose_table(fields, names):
                report.next_page_field = find_next_page_field(fields)
                yield from _table_entries(start[0][0], table, options, report)
                return
            elif not names and json_map.is_map(fields):
                report.format = "map"
            else:
                may_be_map = not json_map.is_export(fields)
    texts = chain(start, texts)
    if names:
        _describe(report, "JSON objects", key, options.value)
        yield from _object_entries(texts, options, report)
        return
    report.description = _DESCRIPTIONS.get(report.format, "")
    parsers: dict[str, Callable[[bytes], _Records]] = {
        "json": partial(_parse_record, options, report, may_be_map),
        "map": json_map.parse_map,
        "etcd": partial(etcd_consul_input.parse_etcd, report=report, ignore_ttl=options.ignore_ttl),
        "consul": etcd_consul_input.parse_consul,
    }
    if options.format == "auto" and report.format == "json":
        texts = _guard_against_exports(texts)
    yield from _entries(texts, parsers[report.format])


def _has_key(fields: Fields, options: ReadOptions) -> bool:
    """Return True if the object is a record with a key, so that it needs no further detection."""
    if options.selected:
        parts = [find_field(fields, path) for path in (options.key or DEFAULT_KEY).fields]
    else:
        parts = [fields.get("key")]
    return "key_base64" in fields or all(part is not None and is_scalar(part) for part in parts)


def _describe(report: InputReport, source: str, key: KeyTemplate, value: str | None) -> None:
    fields = " and ".join(f"field {quote_text(path)}" for path in key.fields)
    origin = fields if key.is_plain else f"built from {fields}"
    stored = f"field {quote_text(value)}" if value else "the entire object"
    report.description = f"reading {source}: key is {origin}, value is {stored}"


def _object_entries(
    texts: Iterable[Fragment], options: ReadOptions, report: InputReport
) -> Iterator[InputEntry]:
    """Yield an entry for each object, or for each of its items if it is a page without a key."""
    key = options.key or DEFAULT_KEY

    def parse(text: bytes) -> _Records:
        return [parse_object(text, key, options.value, options, report)]

    for line, text in texts:
        [entry] = _entries([(line, text)], parse)
        fields = None if isinstance(entry.record, LoadedRecord) else _fields_if_valid(text)
        if fields and not _has_key(fields, options) and (page := find_page(fields)):
            report.next_page_field = find_next_page_field(fields)  # Only the last page counts.
            yield from _table_entries(line, page, options, report)
        else:
            yield entry


def _parse_record(
    options: ReadOptions, report: InputReport, may_be_map: bool, text: bytes
) -> _Records:
    """Parse a kvctl record. If it has no key, suggest the options that would load it."""
    try:
        return _parse_dump_record(options, report, text)
    except MissingKeyError as error:
        fields = parse_fields(text)
        if "key" in fields:  # The key is null.
            raise
        table = find_table(fields, ["key"]) if may_be_map else find_page(fields)
        row = table.first_row if table and table.is_certain else fields
        spelled = {normalize_name(name): name for name in row}
        if "key" in spelled and "value" in spelled:
            hint = f"pass `{shell_join('--key', spelled['key'], '--value', spelled['value'])}`"
        elif (hint := field_hint("--key", row)) and may_be_map:
            hint += ", or pass `--format map` to store each top-level field as a key"
        raise InvalidRequestError(error.message, hint=hint) from error


def _parse_dump_record(options: ReadOptions, report: InputReport, text: bytes) -> _Records:
    """Parse a kvctl record, and apply any template, whose only field is the key."""
    ignored: set[str] = set()
    try:
        record = parse_record(text, ignored)
        if (template := options.key) is not None:
            record = record._replace(key=template.render(record.key for _ in template.fields))
        if ignored:
            fields = parse_fields(text)
            found = find_attributes(
                tuple(fields), key=("key",), value="value", is_decoded="enc" in fields
            )
            if not ignored.isdisjoint(found.names):
                ignored.difference_update(found.expiry)
                written, record = record, apply_attributes(found, record, fields, options)
                if record.versions != written.versions:  # Any other encoding gets a warning.
                    ignored.difference_update(found.encoding)
        return [record]
    finally:
        report.ignored_fields |= ignored  # A misspelled field may explain a rejection.


def _choose_table(fields: Fields, names: list[str]) -> JsonTable | None:
    """Return the table in the input's only object, or None to read the object in another way.

    Raise `InvalidRequestError` if it is certainly a table, but its key column is unknown.
    """
    table = find_table(fields, names) if names or not json_map.is_export(fields) else None
    if table is None or names:
        return table
    has_key = find_field(table.first_row, "key") is not None
    if not table.is_certain and json_map.is_map(fields):
        return None
    if has_key or not table.first_row:
        return table
    raise InvalidRequestError(
        f"cannot tell which column holds the key: the input is {table.description}",
        hint=f"pass --key with one of its columns ({quote_names(table.columns)}) to store one "
        "record per row, or `--format map` to store one per top-level field",
    )


def _table_entries(
    line: int, table: JsonTable, options: ReadOptions, report: InputReport
) -> Iterator[InputEntry]:
    key, value = options.key or DEFAULT_KEY, options.value
    if not (options.key or value) and find_field(table.first_row, "value") is not None:
        value = "value"
    _describe(report, table.description, key, value)
    for label, row in table.rows:
        try:
            record = parse_object(bytes(row), key, value, options, report, label=label)
            yield InputEntry(line, len(row), record)
        except InvalidRequestError as error:
            yield InputEntry(line, len(row), error)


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
            yield InputEntry(line, 0, line_too_long(_OVERSIZED_HINT))
            continue
        size = len(text)
        try:
            for record in parse(text):
                yield InputEntry(line, size, record)
                size = 0
        except MalformedJsonError as error:
            yield InputEntry(line + error.line_offset, size, error)
        except InvalidRequestError as error:
            yield InputEntry(line, size, error)
