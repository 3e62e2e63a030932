"""Lookup of the keyspaces and tables that a user names."""

from collections.abc import Collection

from kvctl_node.errors import InvalidRequestError


def find_name(kind: str, name: str, known: Collection[str]) -> str:
    """Return `name` if it is known, or else its lower-case form, as CQL does for an unquoted name.

    Raises `InvalidRequestError` if neither is known. `kind` is "keyspace" or "table".
    """
    for candidate in (name, name.lower()):
        if candidate in known:
            return candidate
    hint = f"choose one of: {', '.join(sorted(known))}" if known else f"create a {kind} first"
    raise InvalidRequestError(f"unknown {kind} {name!r}", hint=hint)
