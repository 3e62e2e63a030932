"""Human-friendly durations and percentages: `200ms`, `5s`, `10m`, `1h30m`, `10%`.

A number without a unit means seconds, and is rejected where it could be mistaken for milliseconds.
Zero, negative numbers and other formats are also rejected.
"""

import re

from kvctl_node.errors import InvalidRequestError

_SECONDS = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
_PART = re.compile(r"(\d+(?:\.\d+)?)(ms|s|m|h|d)")
_DURATION = re.compile(rf"(?:{_PART.pattern})+")
_NUMBER = re.compile(r"\d+(?:\.\d+)?")
DURATION_MAX_S = 365 * 86400.0


def parse_duration(text: str, *, option: str, bare: bool = True) -> float:
    """Parse a duration into seconds.

    If `bare` is true, a number without a unit is accepted as seconds. Invalid input raises
    `InvalidRequestError` (exit code 2) with a message that names `option`.
    """
    seconds = _to_seconds(text, option, bare=bare)
    if not 0 < seconds <= DURATION_MAX_S:
        raise InvalidRequestError(
            f"{option} must be greater than zero and at most one year, not {text!r}"
        )
    return seconds


def parse_milliseconds(text: str, *, option: str) -> int:
    """Parse a duration that must have a unit into a positive number of milliseconds."""
    return max(1, round(parse_duration(text, option=option, bare=False) * 1000))


def parse_offset(text: str, *, option: str) -> int:
    """Like `parse_milliseconds`, but accept a sign, as in `-5m` or `+1h`."""
    seconds = _to_seconds(re.sub(r"^\s*[+-](?=\d)", "", text), option, bare=False)
    if not 0 < seconds <= DURATION_MAX_S:
        raise InvalidRequestError(
            f"{option} must be nonzero and at most one year in either direction, not {text!r}"
        )
    magnitude = max(1, round(seconds * 1000))
    return -magnitude if text.lstrip().startswith("-") else magnitude


def parse_ttl(text: str, *, option: str) -> float:
    """Parse a TTL into seconds, as `parse_duration` does, but leave the maximum to the client."""
    seconds = _to_seconds(text, option, bare=True)
    if not seconds:
        raise InvalidRequestError(
            f"{option} must be greater than zero, not {text!r}",
            hint="omit the TTL to store the value permanently",
        )
    return seconds


def _to_seconds(text: str, option: str, *, bare: bool) -> float:
    stripped = text.strip().lower()
    if _NUMBER.fullmatch(stripped):
        if not bare:
            raise InvalidRequestError(
                f"{option} {stripped} is missing a unit", hint=f"use {stripped}ms or {stripped}s"
            )
        seconds = float(stripped)
    elif _DURATION.fullmatch(stripped):
        seconds = sum(float(number) * _SECONDS[unit] for number, unit in _PART.findall(stripped))
    else:
        raise InvalidRequestError(
            f"{option} must be a duration, not {text!r}",
            hint="use a number with a unit, such as 200ms, 5s, 10m or 1h30m",
        )
    return seconds


def parse_percentage(text: str, *, option: str) -> float:
    """Parse a percentage such as `10%` into a fraction, or raise `InvalidRequestError`.

    The percent sign is required, because a bare 1 could mean 1% or 100%.
    """
    number = text.strip().removesuffix("%")
    is_percentage = text.strip().endswith("%") and _NUMBER.fullmatch(number)
    if not is_percentage or not 0 < float(number) <= 100:
        raise InvalidRequestError(
            f"{option} must be a percentage, not {text!r}",
            hint=f"use a positive number up to 100 with a percent sign, such as {option} 10%",
        )
    return float(number) / 100


def format_duration(seconds: float) -> str:
    """Format a duration compactly, such as `350ms`, `2.5s` or `3m20s`."""
    if seconds < 1:
        return f"{seconds * 1000:.0f}ms"
    if seconds < 60:
        return f"{seconds:.3g}s"
    minutes, rest = divmod(round(seconds), 60)
    hours, minutes = divmod(minutes, 60)
    parts = ((hours, "h"), (minutes, "m"), (rest, "s"))
    return "".join(f"{value}{unit}" for value, unit in parts if value)
