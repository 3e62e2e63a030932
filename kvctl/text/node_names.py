"""Parsing, natural sorting (n9 before n10), joining and abbreviation of lists of node names."""

from collections.abc import Collection, Iterable, Mapping, Sequence

from kvctl_node.config.node_order import natural_order as natural_order  # noqa: PLC0414 - re-exported
from kvctl_node.config.node_order import sort_names as sort_names  # noqa: PLC0414 - re-exported
from kvctl_node.errors import InvalidRequestError


def split_list(values: str | Iterable[str] | None) -> list[str]:
    """Split comma-separated lists into unique names, preserving their order.

    Raises `InvalidRequestError` for an empty name. If `$NODE` is unset, `"n1,$NODE"` must not be
    interpreted as either n1 alone or all nodes.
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
"""The maximum number of names to list individually. Longer lists use ranges."""
_EXAMPLES = 5
_SUBJECTS_MAX = 3


def sorted_by_name[T](by_node: Mapping[str, T]) -> list[tuple[str, T]]:
    """Return a mapping's items in the natural order of their node names."""
    return sorted(by_node.items(), key=lambda item: natural_order(item[0]))


def format_names(names: Iterable[str]) -> str:
    """Format names as `n1,n2,n3`, collapsing consecutive names in a long list to `n1..n9`."""
    ordered = sort_names(names)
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


def join_with_and(names: Sequence[str]) -> str:
    """Join names for use in a sentence: `n1`, `n1 and n2`, `n1, n2 and n3`."""
    return " and ".join(filter(None, (", ".join(names[:-1]), *names[-1:])))


def summarize_list(items: Iterable[str], separator: str = ", ") -> str:
    """Join items for a message, shortening a long list to `n1, n2, n3, n4, n5 and 95 more`."""
    listed = list(items)
    if len(listed) <= 2 * _EXAMPLES:
        return separator.join(listed)
    return f"{separator.join(listed[:_EXAMPLES])} and {len(listed) - _EXAMPLES:,} more"


def describe_state(names: Collection[str], state: str, noun: str = "nodes") -> str:
    """Return a clause such as `n1 is late`, `n1,n2 are late` or `4 nodes are late`."""
    subject = format_names(names) if len(names) <= _SUBJECTS_MAX else f"{len(names)} {noun}"
    return f"{subject} {'is' if len(names) == 1 else 'are'} {state}"


def describe_outdated_nodes(versions: Mapping[str, str]) -> str:
    """Return a phrase such as `n1,n2 still run kvctl VERSION`, given each node's version."""
    releases = " and ".join(sorted(set(versions.values())))
    return f"{format_names(versions)} still run{'s' if len(versions) == 1 else ''} kvctl {releases}"
