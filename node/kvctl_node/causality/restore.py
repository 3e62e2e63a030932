"""What a backup had of a key, under names that nobody else uses.

A dot names one write for ever. The backup says `n1:3`, but here, or in another cluster, `n1#1` may
have written something else as its third. So restored writes get actors under which no node ever
mints: `n1#~TAG`. The tag is the id of the request that restores the key, so that a retry gives the
same names again.

    in the backup    n1:4 n2:1           with the siblings n1:3 and n2:1
    restored         n1#~7.1:4 n2#~7.1:1 which people see as n1:4 n2:1 again
    the next write   n1#1:1                which people see as n1:5

A backup has clocks as people see them. If they had gaps, these are filled: nobody can ever bring
another write of these names.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Annotated, Final

import msgspec

from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import TOMBSTONE, Sibling, StoredObject
from kvctl_node.config import NODES_MAX, LimitsConfig
from kvctl_node.errors import InvalidRequestError

COUNT_MAX: Final = 1 << 48
"""A node that writes a key a million times a second needs nine years for it."""
CLOCK_MAX: Final = 4 * NODES_MAX
"""Nodes that a clock can name: more than ever were in a cluster at once, since they come and go."""
Node = Annotated[str, msgspec.Meta(pattern=r"^[a-z][a-z0-9-]{0,31}\Z")]
Count = Annotated[int, msgspec.Meta(ge=1, le=COUNT_MAX)]


class KeptObject(msgspec.Struct, array_like=True, frozen=True):
    """The versions of a key in a backup, as a client sends them to have them restored."""

    version: dict[Node, Count]
    """The folded clock."""
    siblings: tuple[tuple[Node, Count, bytes | None], ...]
    """Their folded dots and their values."""


encode_kept: Callable[[KeptObject], bytes] = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(KeptObject)


def restored_object(
    content: bytes | None,
    seen: CausalContext,
    *,
    request: tuple[int, int],
    stamp_ms: int,
    limits: LimitsConfig,
) -> StoredObject:
    """The object to be stored for an encoded `KeptObject`, in the place of all that `seen` covers.

    Raises `InvalidRequestError` if the content is none, or contradicts itself or the limits.
    """
    try:
        kept = _decoder.decode(content or b"")
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        said = str(error).rstrip(".")
        raise InvalidRequestError(f"cannot restore the record: {said}") from error
    for contradiction in _contradictions(kept, limits):
        raise InvalidRequestError(f"cannot restore the record: {contradiction}")
    client, sequence = request
    tag = f"#~{client:x}.{sequence:x}"
    vector = sorted((node + tag, count, stamp_ms) for node, count in kept.version.items())
    siblings = sorted((node + tag, count, value) for node, count, value in kept.siblings)
    context = CausalContext(tuple(vector)).union(seen)
    return StoredObject(context, tuple(Sibling(*one) for one in siblings))


def _contradictions(kept: KeptObject, limits: LimitsConfig) -> Iterator[str]:
    """What is wrong with it; nothing if it is well formed."""
    siblings = kept.siblings
    if len({(node, count) for node, count, _ in siblings}) < len(siblings):
        yield "two versions have the same dot (node and counter)"
    if any(count > kept.version.get(node, 0) for node, count, _ in siblings):
        yield "its vector clock does not cover all of its versions"
    if all(value is TOMBSTONE for _, _, value in siblings):
        yield "it contains no live value"
    if len(kept.version) > CLOCK_MAX:
        yield f"its vector clock has {len(kept.version)} entries (the limit is {CLOCK_MAX})"
    if len(siblings) > limits.siblings_max:
        yield f"it has {len(siblings)} siblings (the limit is {limits.siblings_max})"
    if any(len(value or b"") > limits.value_bytes_max for _, _, value in siblings):
        yield f"a value exceeds the limit of {limits.value_bytes_max} bytes"
