"""The fields and columns, other than `key` and `value`, that say when a record expires.

kvctl's own `expires_ms` is an absolute time. A field such as `ttl` has an unknown unit and start,
so its record is rejected instead of being stored forever. So is one whose `expires_ms` is too small
to be in milliseconds, instead of being skipped as expired.
"""

import re
from collections.abc import Mapping

from kvctl.transfer.formats.reader_types import (
    InputEntry,
    LoadedRecord,
    RefusedRecordError,
    join_words,
    normalize_name,
    quote_text,
)
from kvctl_node.causality.expiry import EXPIRES_MS_MAX
from kvctl_node.config.parsing import is_integer

EXPIRES_MS = "expires_ms"
PLAUSIBLE_MS_MIN = 978_307_200_000
"""The start of 2001. A smaller number is a duration, or a Unix time in seconds."""
IGNORE_TTL_HINT = "pass --ignore-ttl to store such records permanently"
_SUBJECT = "key|value|record|item|entry|cache|session"
_EXPIRES = "expir(?:es?|y|ation)"
_EXPIRY = f"p?ttl|timetolive|{_EXPIRES}"
_INSTANT = "at|time|stamp|ts|unix|epoch|utc"
_UNIT = "m?s|millis|(?:milli)?sec(?:ond)?s?|min(?:ute)?s?|hours?|days?"
_QUALIFIER = f"in|after|left|remaining|{_INSTANT}|{_UNIT}"
_NAME = re.compile(f"(?:{_SUBJECT})?(?:{_EXPIRY})(?:{_EXPIRY}|{_QUALIFIER}){{0,3}}")
"""A name without separators. Another subject, as in `passport_expiry`, is not the record."""
_DATE_NAME = re.compile(f"(?:{_EXPIRY})(?:on|date(?:time)?)")
_INSTANT_NAME = re.compile(f"(?:{_SUBJECT})?(?:{_EXPIRES})(?:(?:{_INSTANT})+(?:{_UNIT})?)?")
"""A unit alone, as in `expiry_days`, makes the name that of a duration."""
_NEVER = ("", "0", "-1", "false", "never", "none", "null")
"""The ways in which other stores say that a key does not expire."""


def is_expiry_field(name: str) -> bool:
    """Return True for `expires_ms`, `ttl`, `timeToLive` and similar names."""
    return bool(_NAME.fullmatch(join_words(name)))


def is_expiry_date_field(name: str) -> bool:
    """Return True for a name such as `expiry_date`, which a product or a card can have too."""
    return bool(_DATE_NAME.fullmatch(join_words(name)))


def is_expiry_instant_field(name: str) -> bool:
    """Return True for a name such as `expiry` or `expires_at`, which does not imply a duration."""
    return is_expiry_field(name) and bool(_INSTANT_NAME.fullmatch(join_words(name)))


def read_expiry(key: str, fields: Mapping[str, str], *, ignore_ttl: bool) -> tuple[int, ...]:
    """Return a record's `expires_ms`, given the text of its expiry fields, or () if it has none.

    Raise `RefusedRecordError` if that time is invalid, or if only another field gives an expiry.
    """
    for name, text in fields.items():
        if normalize_name(name) == EXPIRES_MS and text.strip():
            digits = text.strip().removesuffix(".0")  # pandas writes a column with gaps as floats.
            if not is_integer(digits) or not 0 < int(digits) <= EXPIRES_MS_MAX:
                raise invalid_expiry(key, quote_text(text))
            return (int(digits),)
    for name, text in fields.items():
        if not ignore_ttl and text.strip().removesuffix(".0").lower() not in _NEVER:
            raise RefusedRecordError(
                key,
                f"cannot tell when the record expires from its field {quote_text(name)}",
                f"replace the field with `{EXPIRES_MS}`, a Unix time in milliseconds, or "
                f"{IGNORE_TTL_HINT}",
            )
    return ()


def reject_mistaken_unit(entry: InputEntry) -> InputEntry:
    """Return the entry, or one with an error if its record expires before 2001."""
    record = entry.record
    if isinstance(record, LoadedRecord):
        for time_ms in record.expires_ms:
            if time_ms is not None and time_ms < PLAUSIBLE_MS_MIN:
                error = RefusedRecordError(
                    record.key,
                    f"`{EXPIRES_MS}` {time_ms} is before 2001, so it is not a Unix time in "
                    "milliseconds",
                    "multiply a time in seconds by 1000, or add the current time to a duration",
                )
                return entry._replace(record=error)
    return entry


def invalid_expiry(key: str, given: object) -> RefusedRecordError:
    """Return the error for an `expires_ms` that is not a valid time."""
    return RefusedRecordError(
        key,
        f"`{EXPIRES_MS}` must be a time between the years 2001 and 9999, not {given}",
        "use a Unix time in milliseconds, or omit the field to store the value permanently",
    )
