"""Lists of names as people write them: on the command line and in Python.

Names of nodes for people: n10 stands behind n9, and many names are told in a few words.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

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


LISTED_MAX = 6
"""More names than that are told as ranges."""


def natural_order(name: str) -> tuple[str, int, str]:
    """A key to sort by: the number at the end counts as a number."""
    letters = name.rstrip("0123456789")
    return letters, int(name[len(letters) :] or 0), name


def listed_names(names: Iterable[str]) -> str:
    """`n1,n2,n3`; of many names those that follow each other as `n1..n9`."""
    ordered = sorted(names, key=natural_order)
    if len(ordered) <= LISTED_MAX:
        return ",".join(ordered)
    runs: list[list[str]] = []
    for name in ordered:
        letters, number, _ = natural_order(name)
        if runs and natural_order(runs[-1][-1])[:2] == (letters, number - 1):
            runs[-1].append(name)
        else:
            runs.append([name])
    return ",".join(f"{run[0]}..{run[-1]}" if len(run) > 2 else ",".join(run) for run in runs)


def still_run(versions: Mapping[str, str]) -> str:
    """`n1,n2 still run kvctl 0.1.0`, of nodes and the versions they run."""
    told = " and ".join(sorted(set(versions.values())))
    return f"{listed_names(versions)} still run{'s' if len(versions) == 1 else ''} kvctl {told}"
