"""KeyValueClient requests that write a key or resolve its siblings.

Resolving a key replaces its siblings with a single value. To overwrite only the versions that the
user saw, the key is read again, checked, and written with the causal context of that read.
"""

from collections.abc import Callable, Mapping, Sequence
from itertools import zip_longest
from typing import TYPE_CHECKING, Any, NamedTuple

from kvctl.client.resolution import keep_version
from kvctl.errors import KvctlError

if TYPE_CHECKING:
    from kvctl.client import KeyValueClient, PutResult
    from kvctl.engine.base import Engine

REQUEST_TIMEOUT_S = 3.0

Dot = tuple[str, int]
MergeFunction = Callable[[Mapping[Dot, bytes | None]], bytes | None]
"""A function that merges sibling values, keyed by dot, into one. None means a delete."""


class Resolution(NamedTuple):
    """The write that resolved a key, and the values that it replaced."""

    result: PutResult
    replaced: tuple[bytes | None, ...]
    """The values of the former siblings, with None for a tombstone.

    Empty if one was a counter or a set, which a plain write cannot restore.
    """
    expires_ms: tuple[int | None, ...] = ()
    """The expiry of each former sibling. Missing entries never expire."""


class ChangedMeanwhileError(KvctlError):
    """A key or setting has been modified since the dashboard read or wrote it."""

    kind = "changed"


def connect(engine: "Engine") -> "KeyValueClient":
    """Return a new client with a short timeout."""
    return engine.connect(timeout_s=REQUEST_TIMEOUT_S)


def write(
    client: "KeyValueClient",
    key: str,
    value: bytes | None,
    expires_ms: int | None = None,
    **options: Any,
) -> "PutResult":
    """Write `value` to `key`, or delete the key if `value` is None."""
    if expires_ms is not None:
        options["expires_ms"] = expires_ms
    return client.delete(key, **options) if value is None else client.put(key, value, **options)


def resolve_siblings(
    engine: "Engine", key: str, expected: Sequence[Dot], choice: Dot | MergeFunction
) -> Resolution:
    """Read the key again, and keep the sibling `choice` or write the value that it returns.

    Raise `ChangedMeanwhileError` without writing if the siblings' dots differ from `expected`.
    """
    with connect(engine) as client:
        current = client.get(key)
        versions = {version.dot: version for version in current.siblings}
        if sorted(versions) != sorted(expected):
            raise ChangedMeanwhileError(
                f"key {key!r} has changed since it was displayed; nothing was written",
                hint="review the current siblings and try again",
            )
        is_plain = current.type == "value"
        values = {dot: version.value for dot, version in versions.items() if is_plain}
        if not callable(choice):
            result = keep_version(client, current, versions[choice])
        elif is_plain:
            result = write(client, key, choice(values), current.expires_ms, context=current.context)
        else:
            raise KvctlError(
                f"a sibling of key {key!r} is a counter or a set; nothing was written",
                hint="keep one of the siblings instead",
            )
    expiries = tuple(version.expires_ms for version in current.siblings)
    return Resolution(result, tuple(values.values()), expiries)


def restore_siblings(engine: "Engine", key: str, resolution: Resolution) -> None:
    """Undo a resolution by writing the replaced values back as concurrent versions.

    Only the last write replaces the resolved value, so the key always has a value. Raise
    `ChangedMeanwhileError` without writing if the key has been modified since it was resolved.
    """
    *others, last = zip_longest(resolution.replaced, resolution.expires_ms)
    with connect(engine) as client:
        if client.get(key).context != resolution.result.context:
            raise ChangedMeanwhileError(
                f"key {key!r} has changed since its siblings were resolved; nothing was undone"
            )
        for value, expires_ms in others:
            write(client, key, value, expires_ms, blind=True)
        write(client, key, *last, context=resolution.result.context)
