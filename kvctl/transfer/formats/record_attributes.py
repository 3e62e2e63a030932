"""The attributes of a record: the fields or columns that give its value's expiry and encoding.

Every reader that takes a value from one field passes the others through `Attributes`, whether it
found that field by its name or `--value` selected it. So the choice of a key or a value changes
nothing else about a record: an attribute is applied, or the record is rejected. If the whole row or
object is the value, its fields are data, and the record has no attributes.

Any other field that the user did not select is data:

* A bare `encoding` describes the field named `value`, or else the one with a name such as
  `content`. Any other field needs a marker that names it, such as `avatar_encoding`.
* A time such as `expiry` describes the field named `value`. Beside any other, it may be that of a
  product or an option, so it is only reported. `expires_ms` and durations describe any value.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

from kvctl.transfer.formats.expiry_fields import (
    EXPIRES_MS,
    is_expiry_date_field,
    is_expiry_field,
    is_expiry_instant_field,
    read_expiry,
)
from kvctl.transfer.formats.jsonl import from_base64
from kvctl.transfer.formats.reader_types import (
    LoadedRecord,
    RefusedRecordError,
    join_words,
    normalize_name,
    quote_text,
)

VALUE_FIELDS = ("value", "expiring_value")
"""The names of a plain value in kvctl's own records."""
_CONTENT_FIELDS = ("content", "data", "body", "payload")
_ENCODING = "enc(?:oding)?"
_BASE64_FLAG = "(?:is)?base64(?:encoded)?"
_BARE_MARKER = re.compile(f"(?:value|content)?{_ENCODING}|{_BASE64_FLAG}")
_MARKER_SUFFIX = re.compile(f"{_ENCODING}|{_BASE64_FLAG}")
_FLAG_NAME = re.compile(f".*{_BASE64_FLAG}")
_TRUE = ("true", "t", "1", "1.0", "yes")


class Attributes(NamedTuple):
    """The names of the attributes in a table or in one kind of object."""

    expiry: tuple[str, ...]
    encoding: tuple[str, ...]
    ambiguous_encoding: tuple[str, ...]
    """The markers in `encoding` that could describe a field other than the value."""
    unapplied_expiry: tuple[str, ...]
    """The fields that are read as data, although they may say when the record expires."""

    @property
    def names(self) -> tuple[str, ...]:
        return self.expiry + self.encoding

    def apply(
        self, record: LoadedRecord, texts: Mapping[str, str], *, ignore_ttl: bool
    ) -> LoadedRecord:
        """Return the record with its value decoded and its expiry set.

        `texts` has the content of each of `names`. An expiry that the record already has takes
        precedence. Raise `RefusedRecordError` if an attribute cannot be applied.
        """
        if marker := self._base64_marker(texts):
            record = self._decode(record, marker)
        if record.expires_ms or not self.expiry:
            return record
        fields = {name: texts[name] for name in self.expiry}
        expiry = read_expiry(record.key, fields, ignore_ttl=ignore_ttl)
        times = (None if value is None else time for time in expiry for value in record.versions)
        return record._replace(expires_ms=tuple(times))

    def _base64_marker(self, texts: Mapping[str, str]) -> str | None:
        """Return the field that says that the value is base64. A dump's `enc` has the last word."""
        if "enc" in self.encoding and texts["enc"] == "utf-8":
            return None
        return next((name for name in self.encoding if _says_base64(name, texts[name])), None)

    def _decode(self, record: LoadedRecord, marker: str) -> LoadedRecord:
        key, text = record.key, (record.versions[0] or b"").decode("latin-1")
        text = text.replace("\r", "").replace("\n", "")  # MIME wraps base64 in lines.
        if len(record.versions) > 1 or record.types:
            raise RefusedRecordError(
                key,
                f"the field {quote_text(marker)} cannot apply to siblings, a counter or a set",
                'remove it, and set `"enc": "base64"` on each encoded sibling or set',
            )
        if marker not in self.ambiguous_encoding:
            return record._replace(versions=(from_base64(key, text, "value"),))
        if _is_base64(text):
            raise RefusedRecordError(
                key,
                f"cannot tell whether the field {quote_text(marker)} describes the value",
                f"rename the value's field to `value` to decode it from base64, or remove "
                f"{quote_text(marker)} to store it as it is",
            )
        return record


@lru_cache(maxsize=256)
def find_attributes(
    names: tuple[str, ...],
    *,
    key: tuple[str, ...],
    value: str,
    inner_value: str = "",
    is_decoded: bool = False,
) -> Attributes:
    """Return the attributes among `names`, given the fields of the key and the value.

    If the field `value` only contains the value, `inner_value` names the value's own field. An
    outer object's expiry covers all that it contains, but its encoding does not. `is_decoded` is
    True if the reader has already decoded the value.
    """
    value = normalize_name(value)
    selected = {value} | ({*map(normalize_name, key)} - {EXPIRES_MS})
    others = [name for name in names if normalize_name(name) not in selected]
    expiry = [*filter(is_expiry_field, others), *filter(is_expiry_date_field, others)]
    unapplied: list[str] = []
    if value not in VALUE_FIELDS:
        unapplied += filter(is_expiry_date_field, others)
        if normalize_name(inner_value) not in VALUE_FIELDS:
            unapplied += filter(is_expiry_instant_field, others)
    markers = [] if is_decoded or inner_value else others
    named = [name for name in markers if _is_marker_of(value, name)]
    described = _described_by_bare_marker(names, value)
    bare = [
        name
        for name in markers
        if value in described and name not in named and _BARE_MARKER.fullmatch(join_words(name))
    ]
    return Attributes(
        expiry=tuple(name for name in expiry if name not in unapplied),
        encoding=(*named, *bare),
        ambiguous_encoding=tuple(bare) if len(described) > 1 else (),
        unapplied_expiry=tuple(unapplied),
    )


def _described_by_bare_marker(names: tuple[str, ...], value: str) -> set[str]:
    present = {*map(normalize_name, names)}
    return {value} & {*VALUE_FIELDS} or present & {*VALUE_FIELDS} or present & {*_CONTENT_FIELDS}


def _is_marker_of(field: str, name: str) -> bool:
    """Return True for a marker that names `field`, as `payload_encoding` names `payload`."""
    prefix, joined = join_words(field), join_words(name)
    is_prefixed = bool(prefix) and joined.startswith(prefix)
    return is_prefixed and bool(_MARKER_SUFFIX.fullmatch(joined, len(prefix)))


def _says_base64(name: str, text: str) -> bool:
    text = text.strip().lower()
    return text in _TRUE if _FLAG_NAME.fullmatch(join_words(name)) else text == "base64"


def _is_base64(text: str) -> bool:
    with suppress(RefusedRecordError):
        return bool(from_base64("", text, "value"))
    return False
