"""The attributes of a record: the fields or columns that give its value's expiry and encoding.

Every reader that takes a value from one field passes the others through `Attributes`, whether it
found that field by its name or `--value` selected it. So the choice of a key or a value changes
nothing else about a record: an attribute is applied, or the record is rejected. If the whole row or
object is the value, its fields are data, and the record has no attributes.

An encoding describes the field named `value`, or else the only one with a name such as `content`.
Without either, it could describe any field, so a record is rejected if the selected one is valid
base64.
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
_ENCODING_NAME = re.compile("(?:value|content)?enc(?:oding)?")
_BASE64_FLAG_NAME = re.compile("(?:is)?base64(?:encoded)?")
_TRUE = ("true", "t", "1", "1.0", "yes")


class Attributes(NamedTuple):
    """The names of the attributes in a table or in one kind of object."""

    expiry: tuple[str, ...]
    encoding: tuple[str, ...]
    is_encoding_certain: bool
    """False if `encoding` could describe a field other than the value."""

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
        if self.is_encoding_certain:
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
    names: tuple[str, ...], *, key: tuple[str, ...], value: str, is_decoded: bool = False
) -> Attributes:
    """Return the attributes among `names`, given the fields of the key and the value.

    `is_decoded` is True if the reader has already applied the `enc` of a dump.
    """
    value = normalize_name(value)
    selected = {value} | ({*map(normalize_name, key)} - {EXPIRES_MS})
    others = [name for name in names if normalize_name(name) not in selected]
    expiry = [*filter(is_expiry_field, others)]
    if value in VALUE_FIELDS:
        expiry += filter(is_expiry_date_field, others)
    present = {*map(normalize_name, names)}
    described = (
        {value} & {*VALUE_FIELDS} or present & {*VALUE_FIELDS} or present & {*_CONTENT_FIELDS}
    )
    may_be_encoded = not is_decoded and (value in described or not described)
    return Attributes(
        tuple(expiry),
        tuple(filter(_is_encoding_field, others)) if may_be_encoded else (),
        is_encoding_certain=described == {value},
    )


def _is_encoding_field(name: str) -> bool:
    joined = join_words(name)
    return bool(_ENCODING_NAME.fullmatch(joined) or _BASE64_FLAG_NAME.fullmatch(joined))


def _says_base64(name: str, text: str) -> bool:
    text = text.strip().lower()
    return text in _TRUE if _BASE64_FLAG_NAME.fullmatch(join_words(name)) else text == "base64"


def _is_base64(text: str) -> bool:
    with suppress(RefusedRecordError):
        return bool(from_base64("", text, "value"))
    return False
