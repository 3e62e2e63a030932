"""The lines of `load` and `dump`: one record each, every byte of a value preserved.

    {"key":"user:1","value":"alice","enc":"utf-8"}
    {"key":"photo","value":"/9j/4AAQ...","enc":"base64"}
    {"key":"cart:7","siblings":[{"value":"a","enc":"utf-8","deleted":false,...},{...}]}
    {"key_base64":"/wA=","value":"a","enc":"utf-8"}

The last one is of another store, whose keys may be no text. It has no `key`, so that whoever does
not know such keys refuses it.

`load` also reads what `get`, `scan` and `conflicts` print with `-o jsonl`: the fields are the same.
It ignores unknown fields, with one warning for each name. How the records are laid out doesn't
matter (`kvctl.output.text.json_texts`).
"""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator
from operator import itemgetter
from typing import IO, TYPE_CHECKING, Any, Literal, NamedTuple

import msgspec

from kvctl.output.text.escaping import command, quoted
from kvctl.output.text.json_texts import UNCLOSED, Text, json_texts
from kvctl_node.causality.restored_object import KeptObject
from kvctl_node.config.documents import UNREADABLE, ForeignEncodingError, why_unreadable
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.client import GetResult

LINE_BYTES_MAX = 128 * 1024 * 1024
"""A longer line is refused, because a line has to fit into memory."""
_UNPACKERS = {
    "compressed with gzip": "gzip -dc",
    "compressed with zstd": "zstd -dc",
    "compressed with bzip2": "bzip2 -dc",
    "compressed with xz": "xz -dc",
    "a zip archive": "unzip -p",
}
_HINT = 'write each record as {"key": "...", "value": "..."}'
_MENDS = {
    "got `": "jq -c '[.] | flatten[] | (.key, .value | values) |= tostring' FILE | kvctl load "
    "stores numbers and objects as text.",
    "not UTF-8": "iconv -f WINDOWS-1252 -t UTF-8 FILE | kvctl load reads what older programs of "
    "Windows write.",
}
"""Part of a reason → the command for a file that is full of it."""
_WITHOUT_KEY = (
    "jq -c '[.] | flatten[] | {key: (.id // error(\"no id\") | tostring), value: tostring}' FILE "
    "| kvctl load takes the field id as the key, and the whole object as the value."
)
_HEADING = re.compile(rb"(?=[^{}\[\]:\n]*+\n?\Z)[^,;\t\n]*+[,;\t]")
"""Of a table: the names of its columns. Nothing of JSON is in it, so it is no damaged record."""
_ROWS = (
    'import csv, json, sys; sys.stdin.reconfigure(encoding="utf-8-sig"); '
    'rows = csv.DictReader(sys.stdin, delimiter="%s"); '
    'print(*(json.dumps({"key": next(iter(row.values())), "value": row.get("value", '
    "json.dumps(row))}) for row in rows))"
)
"""A program that makes records of them."""


class _Content(msgspec.Struct):
    value: str | None = None
    enc: Literal["utf-8", "base64"] = "utf-8"


class _VersionLine(_Content):
    deleted: bool = False
    version: list[tuple[str, int]] = []
    dot: tuple[str, int] | None = None


class _RecordLine(_Content):
    key: str | None = None
    key_base64: str | None = None
    siblings: list[_VersionLine] | None = None


class _BareLine(_RecordLine, forbid_unknown_fields=True):
    """Most lines: they have no other fields."""


_decoder = msgspec.json.Decoder(_RecordLine)
_bare_decoder = msgspec.json.Decoder(_BareLine)
_PRINTED_ONLY = {"found", "context", "coordinator", "replied", "degraded", "explanation"}
"""Fields in the output of `get` and `scan` that describe the read and not the record."""


class LoadedRecord(NamedTuple):
    """A key with its versions: one, or several siblings."""

    key: str
    """Bytes that are no text are in it as in the names of files."""
    versions: tuple[bytes | None, ...]
    """At least one; None is a version that deletes the key."""


class RefusedRecordError(InvalidRequestError):
    """A record whose key is known and whose content cannot be stored."""

    kind = "usage"

    def __init__(self, key: str, message: str) -> None:
        super().__init__(message)
        self.key = key


def parse_record(line: bytes, ignored: set[str] | None = None) -> LoadedRecord:
    """The record in a line. Raises `InvalidRequestError`.

    Names of fields that no record has are added to `ignored`.
    """
    key, record = _record_in(line, set() if ignored is None else ignored)
    if record.siblings is None:
        if record.value is None:
            raise RefusedRecordError(key, "the record has no value")
        return LoadedRecord(key, (_bytes_in(key, record),))
    if not record.siblings:
        raise RefusedRecordError(key, "the record has an empty list of siblings")
    if record.value is not None:
        raise RefusedRecordError(key, "a record cannot have both a value and siblings")
    return LoadedRecord(key, tuple(_version(key, each) for each in record.siblings))


def parse_kept(line: bytes) -> tuple[str, KeptObject]:
    """The key in a line of a backup, and its versions with their clock.

    Raises `InvalidRequestError`.
    """
    key, record = _record_in(line, set())
    siblings = record.siblings or []
    dots = [one.dot for one in siblings if one.dot is not None]
    if not siblings or len(dots) < len(siblings):
        raise RefusedRecordError(key, "invalid backup record: version information is missing")
    found = zip(dots, siblings, strict=True)
    versions = tuple((*dot, _version(key, one)) for dot, one in sorted(found, key=itemgetter(0)))
    return key, KeptObject(dict(siblings[0].version), versions)


def kept_of(result: GetResult) -> KeptObject | None:
    """The same of a key as it is in the cluster; None if it is not found."""
    siblings = result.siblings
    if not siblings:
        return None
    return KeptObject(dict(siblings[0].version), tuple((*one.dot, one.value) for one in siblings))


def _record_in(line: bytes, ignored: set[str]) -> tuple[str, _RecordLine]:
    try:
        try:
            record: _RecordLine = _bare_decoder.decode(line)
        except msgspec.ValidationError:
            record = _decoder.decode(line)
            fields = msgspec.json.decode(line, type=dict[str, msgspec.Raw]).keys()
            ignored.update(fields - _PRINTED_ONLY - {*_RecordLine.__struct_fields__})
    except UNREADABLE as error:
        if line == UNCLOSED:
            raise InvalidRequestError(
                "the array that starts on this line has no closing ]; records may be missing",
                hint="check whether the file is truncated; reloading the complete file is safe",
            ) from error
        reason = why_unreadable(error, line)
        mends = [mend for part, mend in _MENDS.items() if part in reason and line[:1] == b"{"]
        raise InvalidRequestError(
            f"invalid record: {reason}", hint=mends[0] if mends else _HINT
        ) from error
    if record.key is not None:
        return record.key, record
    if record.key_base64 is None:
        told = "invalid record: missing field `key`"
        raise InvalidRequestError(told, hint=_WITHOUT_KEY)
    key = _unpacked(record.key_base64, record.key_base64, "key")
    return key.decode("utf-8", "surrogateescape"), record


def _version(key: str, one: _VersionLine) -> bytes | None:
    if one.deleted:
        return None
    if one.value is None:
        raise RefusedRecordError(key, "a sibling has no value and is not marked as deleted")
    return _bytes_in(key, one)


def _bytes_in(key: str, one: _Content) -> bytes:
    value = one.value or ""
    return value.encode() if one.enc == "utf-8" else _unpacked(key, value, "value")


def _unpacked(key: str, text: str, what: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except ValueError as error:
        raise RefusedRecordError(key, f"the {what} is not valid base64") from error


def record_document(result: GetResult) -> dict[str, Any]:
    """The line of a key that was found."""
    siblings = [version.to_json() for version in result.siblings]
    try:
        key = {"key": result.key.decode()}
    except UnicodeDecodeError:
        key = {"key_base64": base64.b64encode(result.key).decode("ascii")}
    if len(siblings) == 1:
        return {**key, "value": siblings[0]["value"], "enc": siblings[0]["enc"]}
    return {**key, "siblings": siblings}


def read_lines(stream: IO[bytes], file: str = "-") -> Iterator[Text]:
    """Every record with the number of its line; None for one that is too long.

    Raises `InvalidRequestError` at once if the whole file is something else; `file`, as it was
    given, is for the command that mends it.
    """
    try:
        for number, text in json_texts(stream, bytes_max=LINE_BYTES_MAX, whole=True):
            # One sentence for a whole table, instead of one for each of its lines.
            if number == 1 and text is not None and _HEADING.match(text):
                way = _from_table(text.decode(errors="replace"), file)
                raise InvalidRequestError("the input looks like CSV or TSV, not JSON", hint=way)
            yield number, text
    except ForeignEncodingError as error:
        words = _UNPACKERS[error.encoding].split() + [file] * (file != "-")
        raise InvalidRequestError(
            f"the input is {error.encoding}, not UTF-8 text",
            hint=f"{command(*words)} | kvctl load reads them.",
        ) from error
    except UnicodeDecodeError as error:
        raise InvalidRequestError(f"the input is not valid {error.encoding}") from error


def _from_table(heading: str, file: str) -> str:
    """The command that loads a table."""
    delimiter = max(",;\t", key=heading.count).replace("\t", r"\t")
    source = "" if file == "-" else f" < {quoted(file)}"
    return (
        f"{command('python3', '-c', _ROWS % delimiter)}{source} | kvctl load takes the first "
        "column as the key, and the column value, or else the whole row, as the value."
    )
