"""Validation of the `ttl_s` and `expires_ms` arguments of a put.

Every interface has the same rule: a TTL is positive, and no expiry is later than the year 9999.
"""

import math
import time
from collections.abc import Iterable
from numbers import Integral, Real
from typing import NamedTuple

from kvctl_node.causality.expiry import EXPIRES_MS_MAX
from kvctl_node.errors import InvalidRequestError


class Expiry(NamedTuple):
    """A validated expiry: either a duration or an instant, in milliseconds."""

    ms: int
    is_relative: bool


def parse_expiry(ttl_s: object, expires_ms: object) -> Expiry:
    """Validate whichever of `ttl_s` and `expires_ms` was given. Raises `InvalidRequestError`."""
    if ttl_s is None:
        return Expiry(check_expires_ms(expires_ms), is_relative=False)
    if expires_ms is not None:
        raise InvalidRequestError("`ttl_s` and `expires_ms` cannot be used together")
    if isinstance(ttl_s, bool) or not isinstance(ttl_s, (int, float, Real)):
        raise InvalidRequestError(
            f"`ttl_s` must be a number of seconds, not {type(ttl_s).__name__}"
        )
    if ttl_s <= 0 or not ttl_s <= EXPIRES_MS_MAX / 1000 - time.time():
        raise InvalidRequestError(
            f"the TTL must be greater than 0 and end by the year 9999, not {ttl_s} seconds",
            hint="omit the TTL to store the value permanently",
        )
    return Expiry(max(1, math.ceil(round(float(ttl_s) * 1000, 3))), is_relative=True)


def latest_expiry(times_ms: Iterable[int | None]) -> int | None:
    """Return when the last of several values expires, or None if one never does or none exists."""
    times_ms = list(times_ms)
    return None if None in times_ms else max(filter(None, times_ms), default=None)


def check_expires_ms(expires_ms: object) -> int:
    """Return a valid absolute expiry, or raise `InvalidRequestError`."""
    if isinstance(expires_ms, bool) or not isinstance(expires_ms, (int, Integral)):
        raise InvalidRequestError(
            f"`expires_ms` must be an integer, not {type(expires_ms).__name__}"
        )
    if not 0 < int(expires_ms) <= EXPIRES_MS_MAX:
        raise InvalidRequestError(
            f"`expires_ms` must be between 1 and {EXPIRES_MS_MAX}, not {expires_ms}",
            hint="pass a Unix time in milliseconds",
        )
    return int(expires_ms)
