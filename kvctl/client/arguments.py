"""Validation of the arguments that mean the same on every engine: keys, values and numbers.

Invalid input raises `InvalidRequestError` or a subclass, before anything is sent.
"""

from collections.abc import Iterable, Iterator, Mapping, Set
from numbers import Integral, Real
from typing import Any, SupportsIndex

from kvctl.client.operations import wrong_type_error
from kvctl_node.causality.crdt import INTEGER_MAX, INTEGER_MIN
from kvctl_node.config.fixed_settings import KEY_SIZE_HINT
from kvctl_node.errors import InvalidRequestError, TooLargeError

_NUMBER = (float, int, Real)  # The concrete types are much faster to test.
_STRING = (str, bytes, bytearray, memoryview)
_NOT_A_PAIR = (*_STRING, Mapping, Set)
"""Types that can be unpacked into two items, which are then not a key and its value."""

Pairs = (
    Iterable[tuple[str | bytes, bytes | str]]
    | Mapping[str, bytes | str]
    | Mapping[bytes, bytes | str]
)


def as_bytes(value: object, argument_name: str) -> bytes:
    """Encode text as UTF-8, or copy a bytes-like object so that later changes have no effect.

    Raises `InvalidRequestError` for any other type, because a node could decode neither this
    request nor the others in its frame.
    """
    if not isinstance(value, str):
        if isinstance(value, bytes | bytearray | memoryview):
            return bytes(value)
        raise wrong_type_error(value, f"{argument_name} must be bytes or str")
    try:
        return value.encode("utf-8")
    except UnicodeEncodeError as error:
        raise InvalidRequestError(
            f"{argument_name} must be valid Unicode text",
            hint="remove the unpaired surrogate; only values can hold arbitrary bytes",
        ) from error


def check_integer(number: object, subject: str) -> int:
    """Return a signed 64-bit integer, or raise `InvalidRequestError`."""
    if isinstance(number, bool) or not isinstance(number, int | Integral):
        raise wrong_type_error(number, f"{subject} must be an integer")
    if not INTEGER_MIN <= int(number) <= INTEGER_MAX:
        raise InvalidRequestError(f"{subject} must be between {INTEGER_MIN} and {INTEGER_MAX}")
    return int(number)


def unique_elements(elements: Iterable[str | bytes]) -> tuple[bytes, ...]:
    """Encode a set's elements and drop duplicates. Raises `InvalidRequestError` if none is left."""
    unique = tuple(dict.fromkeys(as_bytes(element, "an element") for element in elements))
    if not unique:
        raise InvalidRequestError("at least one element is required")
    return unique


def iterate_pairs(pairs: Pairs) -> Iterator[tuple[str | bytes, bytes | str]]:
    """Yield each key with its value. Raises `InvalidRequestError` at an item that is not a pair."""
    if not isinstance(pairs, Iterable):
        raise wrong_type_error(pairs, "`pairs` must be a mapping or an iterable of pairs")
    mapping: Mapping[Any, bytes | str] | None = pairs if isinstance(pairs, Mapping) else None
    item: Any
    for item in pairs:
        if type(item) is not tuple:  # A mapping's keys can be pairs too, as after `dict.fromkeys`.
            if mapping is not None and isinstance(item, _STRING):
                yield as_bytes(item, "key"), mapping[item]
                continue
            if isinstance(item, _NOT_A_PAIR):
                raise _not_a_pair_error(item)
        if mapping is not None and mapping[item] is not None:
            raise wrong_type_error(item, "key must be bytes or str")
        try:
            key, value = item
        except TypeError, ValueError:
            if mapping is not None:
                raise wrong_type_error(item, "key must be bytes or str") from None
            raise _not_a_pair_error(item) from None
        yield key, value


def _not_a_pair_error(item: object) -> InvalidRequestError:
    return InvalidRequestError(
        f"each item of `pairs` must be a (key, value) pair, not {item!r:.80}",
        hint="pass `[(key, value), ...]` or `{key: value, ...}`",
    )


def check_keys(keys: object) -> None:
    """Raise `InvalidRequestError` unless `keys` is an iterable other than a string to be split."""
    if not isinstance(keys, Iterable) or (isinstance(keys, _STRING) and len(keys) > 1):
        raise wrong_type_error(
            keys, "`keys` must be an iterable of keys", hint="to read one key, pass `[key]`"
        )


def check_key(key: bytes, bytes_max: int) -> None:
    """Raise `InvalidRequestError` or `TooLargeError` if `key` is not a valid key."""
    try:
        key.decode("utf-8")
    except UnicodeDecodeError as error:
        raise InvalidRequestError(
            "key must be valid UTF-8",
            hint="encode binary keys, for example as hex or base64",
        ) from error
    if not key:
        raise InvalidRequestError("key must not be empty")
    if len(key) > bytes_max:
        raise TooLargeError(
            f"key is too long: {len(key)} bytes (the limit is {bytes_max})",
            hint=KEY_SIZE_HINT,
        )


def check_timeout(timeout_s: float) -> float:
    """Return the timeout if it is between 1 ms and 1 day, or raise `InvalidRequestError`."""
    if not isinstance(timeout_s, _NUMBER):
        raise wrong_type_error(timeout_s, "timeout must be a number of seconds")
    if not 0.001 <= timeout_s <= 86_400:
        raise InvalidRequestError(
            f"timeout must be between 1 millisecond and 1 day, not {timeout_s} seconds"
        )
    return timeout_s


def check_count(count: int, name: str) -> None:
    """Raise `InvalidRequestError` unless `count` is a non-negative integer."""
    if not isinstance(count, SupportsIndex):
        raise wrong_type_error(count, f"{name} must be an integer")
    if count < 0:
        raise InvalidRequestError(f"{name} must be a non-negative integer, not {count}")
