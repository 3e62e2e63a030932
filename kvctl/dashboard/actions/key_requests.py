"""Requests of the dashboard about one key.

To settle a key is to replace its versions by one. It overwrites only what a person saw: the key is
read again first, and written with the context of that read.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from kvctl.errors import KvctlError

if TYPE_CHECKING:
    from kvctl.api import Cluster
    from kvctl.client import Client, PutResult

REQUEST_TIMEOUT_S = 3.0

Dot = tuple[str, int]
Choice = Callable[[Mapping[Dot, bytes | None]], bytes | None]
"""Merges the values of all versions, by dot, into one value. None is a delete."""


class Settled(NamedTuple):
    """A key whose versions were replaced by one."""

    result: PutResult
    replaced: tuple[bytes | None, ...]
    """The values before; None: a tombstone."""


class ChangedMeanwhileError(KvctlError):
    """The versions of a key are no longer those that a person saw."""

    kind = "changed"


def write(client: Client, key: str, value: bytes | None, **how: Any) -> PutResult:
    """Put a value; None deletes the key."""
    return client.delete(key, **how) if value is None else client.put(key, value, **how)


def settle_versions(cluster: Cluster, key: str, shown: Sequence[Dot], choose: Choice) -> Settled:
    """Read the key again and replace its versions with the result of `choose`.

    Raises `ChangedMeanwhileError` and writes nothing if the versions differ from `shown`.
    """
    with cluster.client(timeout_s=REQUEST_TIMEOUT_S) as client:
        found = client.get(key)
        if sorted(version.dot for version in found.siblings) != sorted(shown):
            raise ChangedMeanwhileError(
                f"key {key!r} has changed since it was displayed; nothing was written",
                hint="review the current siblings and try again",
            )
        values = {version.dot: version.value for version in found.siblings}
        result = write(client, key, choose(values), context=found.context)
    return Settled(result, tuple(values.values()))


def unsettle_versions(cluster: Cluster, key: str, settled: Settled) -> None:
    """Write the replaced values again, as versions that do not know of each other.

    The last write replaces what was settled, so no value is ever missing. Raises
    `ChangedMeanwhileError` and writes nothing if the key was written since.
    """
    *others, last = settled.replaced
    with cluster.client(timeout_s=REQUEST_TIMEOUT_S) as client:
        if client.get(key).context != settled.result.context:
            raise ChangedMeanwhileError(
                f"key {key!r} has changed since it was resolved; nothing was undone"
            )
        for value in others:
            write(client, key, value, blind=True)
        write(client, key, last, context=settled.result.context)
