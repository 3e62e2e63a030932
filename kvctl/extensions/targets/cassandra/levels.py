"""The CQL consistency levels for `--level`. This module does not load the driver."""

from kvctl_node.errors import InvalidRequestError

CONSISTENCY_LEVELS = {"local": "LOCAL_QUORUM", "quorum": "QUORUM", "each": "EACH_QUORUM"}


def named_level(level: str) -> str:
    """Return the CQL name of a level. Raise `InvalidRequestError` if it is unknown."""
    if level not in CONSISTENCY_LEVELS:
        raise InvalidRequestError(
            f"unknown consistency level {level!r}",
            hint=f"use one of: {', '.join(CONSISTENCY_LEVELS)}",
        )
    return CONSISTENCY_LEVELS[level]
