"""The `--explain` text for commands that show the store's internals.

Most functions take the document that their command prints as JSON. They yield sentences that first
define the terms and then interpret the numbers for the current cluster.
"""

from collections.abc import Iterator, Mapping, Sequence

from kvctl.analysis.keys.version_clocks import VersionClocks, describe_versions
from kvctl.analysis.keys.write_clock import Dot
from kvctl.text.dots import format_dot
from kvctl.text.node_names import join_with_and
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice, command_arguments

EXPLAINED_MAX = 3
"""The maximum number of conflicting keys to explain individually."""


def explain_siblings(
    conflicts: Mapping[str, tuple[Sequence[Dot], VersionClocks]], others: int
) -> Iterator[str]:
    """Explain siblings and identify the writes that created them.

    `conflicts` has the siblings of the first few keys and their own clocks, and `others` is the
    number of additional keys with siblings.
    """
    yield "Siblings are concurrent versions of a key: each was written without seeing the others."
    yield (
        "Siblings come from simultaneous writes, writes on both sides of a network partition, or "
        "writes with a stale causal context or --blind."
    )
    yield "The store keeps all siblings and never picks a winner."
    yield "A version is identified by its coordinator and a counter, such as n1:3."
    yield "Its vector clock covers the version itself and the writes that it had seen."
    for key, (dots, clocks) in conflicts.items():
        versions = list(map(format_dot, dots))
        conflict = f"Key {key} has concurrent versions {join_with_and(versions)}"
        why = Advice("run {} to see their history", command_arguments("why", [key]))
        yield f"{Advice.join(conflict, why)}."
        yield from (f"  {fact}" for fact in describe_versions(clocks))
    if others:
        keys = pluralize(others, "other key")
        yield f"{keys} listed above also acquired siblings in one of these ways."
    if conflicts:
        yield "Run `kvctl resolve KEY` to resolve the siblings of a key."
        yield "`kvctl put` also replaces all the siblings that it can read."
    else:
        yield "No keys in this cluster have siblings."
