"""Lists of names as people write them: on the command line and in Python."""

from __future__ import annotations

from collections.abc import Iterable

from kvctl_node.errors import InvalidRequestError


def split_list(values: str | Iterable[str] | None) -> list[str]:
    """Lists take commas and may be repeated: `n1,n2 n3` is three names, each once.

    Raises `InvalidRequestError` for an empty name: `"n1,$NODE"` with a variable that is
    not set means neither n1 alone nor all nodes.
    """
    names: dict[str, None] = {}
    for value in (values,) if isinstance(values, str) else values or ():
        parts = [part.strip() for part in value.split(",")]
        if not all(parts):
            raise InvalidRequestError(
                "the list contains an empty name",
                hint="check for an extra comma or an unset shell variable",
            )
        names.update(dict.fromkeys(parts))
    return list(names)
