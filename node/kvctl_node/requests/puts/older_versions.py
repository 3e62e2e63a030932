"""Versions that an overwrite should have superseded, and cannot supersede any more.

A second dot ends what the replicas reported (`causality.siblings`). Two overwrites cannot have one:

* one that was superseded between its rounds. Its second dot would be dead at once, and what that
  ended could be a later write than its successor;
* one whose coordinator gave no answer. Its retry cannot know for sure what was there before the
  first attempt, and what was written since.

Neither is acknowledged while an older version is alive. On a busy key a successor ends that within
a round trip. So the coordinator sends its copy to the replicas again, a few times at most. The put
succeeds once W of them have a copy without the older versions. Else it is `indeterminate`.

The stamps of the remembered requests tell which versions are younger. Those may stay as siblings:
else puts of a busy key would fail in a sound cluster. Stamps decide only what a put waits for. So a
wrong clock can leave a sibling, and loses nothing.
"""

from __future__ import annotations

from kvctl_node.causality.causal_context import Dot
from kvctl_node.causality.siblings import StoredObject
from kvctl_node.requests.read_round import ReadRound


def found_before(found: ReadRound, began_ms: int) -> frozenset[Dot]:
    """The versions that the replicas hold, but for those minted since `began_ms`."""
    younger = {
        Dot(actor, counter)
        for stamp_ms, _, _, actor, counter, *_ in found.recent.applied
        if stamp_ms >= began_ms
    }
    return frozenset(one.dot for one in found.known.siblings) - younger


def left_by_earlier_attempt(
    found: ReadRound, stored: StoredObject, request: tuple[int, int]
) -> frozenset[Dot]:
    """The older versions in the copy of a retry that has found its request applied.

    There are none if its version has a second dot, or was minted by a retry. That has superseded
    what a read quorum held.
    """
    if any(one.request == request and (one.replaces or one.attempt) for one in stored.siblings):
        return frozenset()
    first_ms = min(one[0] for one in found.recent.applied if one[1:3] == request)
    return still_alive(found_before(found, first_ms), stored)


def still_alive(older: frozenset[Dot], stored: StoredObject) -> frozenset[Dot]:
    """Those of them that are left in a copy which has seen the write.

    If only one version is left, it is the write or a successor, whatever its stamp.
    """
    if len(stored.siblings) == 1:
        return frozenset()
    return older.intersection(one.dot for one in stored.siblings)
