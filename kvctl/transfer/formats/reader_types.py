"""The types that the readers of all input formats share."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import repeat
from typing import NamedTuple

from kvctl.transfer.formats.key_template import KeyTemplate
from kvctl_node.advice import Hint
from kvctl_node.causality.backup_restore import BackupObject
from kvctl_node.causality.dvvset import ValueType
from kvctl_node.errors import InvalidRequestError

CHARS_MAX = 32 * 1024 * 1024
"""Maximum length of a line or cell. It bounds the memory that an unclosed quote can consume."""
RESTORED = "restored"
"""The name in the dots of versions that have no vector clock of their own to restore."""
_QUOTED_CHARS_MAX = 60
_QUOTED_NAMES_MAX = 10
_IGNORED_IN_NAMES = re.compile(r"[\s\ufeff\u200b]+")

Line = tuple[int, str]
"""A line's number and its text."""
Row = tuple[int, list[str] | InvalidRequestError]
"""The number of a table row's first line, and its cells or the reason that it is invalid."""


class LoadedRecord(NamedTuple):
    """A key with its versions: one, or several siblings."""

    key: str
    """Bytes that are not UTF-8 are represented by surrogate escapes."""
    versions: tuple[bytes | None, ...]
    """The values, of which there is at least one. None is a tombstone."""
    expires_ms: tuple[int | None, ...] = ()
    """The expiry of each version as a Unix time in milliseconds, or () if none expires."""
    types: tuple[ValueType, ...] = ()
    """The data type of each version, or () if all are plain values.

    As on the nodes, each element of a set is a version of its own. So is a counter's total.
    """

    def with_expiry(self) -> Iterator[tuple[bytes | None, int | None]]:
        """Pair each version with its expiry."""
        return zip(self.versions, self.expires_ms or repeat(None), strict=False)

    def unexpired(self, now_ms: float) -> list[int]:
        """Return the indexes of the unexpired versions, or [] if every value has expired."""
        kept = [
            index
            for index, (_, expires_ms) in enumerate(self.with_expiry())
            if expires_ms is None or expires_ms > now_ms
        ]
        return kept if any(self.versions[index] is not None for index in kept) else []

    def without_expired(self, now_ms: float) -> LoadedRecord | None:
        """Return the record without its expired versions, or None if every value has expired."""
        if not self.expires_ms:
            return self
        if not (kept := self.unexpired(now_ms)):
            return None
        return LoadedRecord(
            self.key,
            tuple(self.versions[index] for index in kept),
            pack_expiry(self.expires_ms[index] for index in kept),
            self.types and pack_types(self.types[index] for index in kept),
        )


def with_new_dots(record: LoadedRecord) -> BackupObject:
    """Return a record in the form that a restore request carries."""
    siblings = tuple((RESTORED, count, value) for count, value in enumerate(record.versions, 1))
    return BackupObject({RESTORED: len(siblings)}, siblings, record.expires_ms, record.types)


def pack_types(types: Iterable[ValueType]) -> tuple[ValueType, ...]:
    """Return the types of a key's versions as a tuple, which is empty if all are plain values."""
    packed = tuple(types)
    return packed if any(packed) else ()


def pack_expiry(times: Iterable[int | None]) -> tuple[int | None, ...]:
    """Return the expiry times of a key's versions as a tuple, which is empty if none expires."""
    packed = tuple(times)
    return packed if any(packed) else ()


class RefusedRecordError(InvalidRequestError):
    """A record whose key is known and whose content cannot be stored."""

    kind = "usage"

    def __init__(self, key: str, message: str, hint: Hint = "") -> None:
        super().__init__(message, hint=hint)
        self.key = key


class InputEntry(NamedTuple):
    """One record of the input, or the reason that it was rejected."""

    line: int
    size: int
    """Approximate size in the input, in bytes."""
    record: LoadedRecord | InvalidRequestError


class ReadOptions(NamedTuple):
    """Options for reading the input. Anything left at its default is detected from the content."""

    format: str = "auto"
    key: KeyTemplate | None = None
    value: str | None = None
    header: bool | None = None
    delimiter: str | None = None
    skip_lines: int = 0
    encoding: str | None = None
    quoting: str | None = None
    is_dump: bool = False
    """Whether JSON objects are kvctl's own records, even if `key` is a template."""
    ignore_ttl: bool = False
    """Whether to store a record permanently if it has an expiry that cannot be converted."""

    @property
    def selected(self) -> dict[str, str]:
        """The option that names each selected field, with the key's fields first."""
        options = dict.fromkeys(self.key.fields, self.key.option) if self.key else {}
        if self.value:
            options.setdefault(self.value, "--value")
        return options


@dataclass
class InputReport:
    """A description of how the input was interpreted, which the readers fill in."""

    format: str = ""
    description: str = ""
    """A status line. It is empty for kvctl's own JSON records, which need no interpretation."""
    header: bool | None = None
    key_column: int | None = None
    value_column: int | None = None
    ignored_fields: set[str] = field(default_factory=set)
    unapplied_expiry: set[str] = field(default_factory=set)
    """The fields such as `expiry` that were read as data, unless `--ignore-ttl` asked for that."""
    next_page_field: str = ""
    """The field with which the input's last page says that its source has more records, if any."""


def normalize_name(name: str) -> str:
    """Return a column or field name in a form that ignores case and spaces."""
    return _IGNORED_IN_NAMES.sub("", name).casefold()


def join_words(name: str) -> str:
    """Return a name in a form that is the same in snake, kebab and camel case."""
    return normalize_name(name).replace("_", "").replace("-", "")


def quote_text(text: str) -> str:
    """Quote a piece of the input for a message, shortening it if necessary."""
    quoted = repr(text[:_QUOTED_CHARS_MAX])
    return f"{quoted}..." if len(text) > _QUOTED_CHARS_MAX else quoted


def quote_names(names: list[str]) -> str:
    """Quote the first few of `names` for a message."""
    quoted = ", ".join(map(quote_text, names[:_QUOTED_NAMES_MAX]))
    return f"{quoted}, ..." if len(names) > _QUOTED_NAMES_MAX else quoted
