"""Versions that an overwrite should have superseded, and cannot supersede any more.

A second dot ends what the replicas reported (`causality.siblings`). Two overwrites cannot have one:

* one that was superseded between its rounds. Its second dot would be dead at once, and what that
  ended could be a later write than its successor;
* one whose coordinator gave no answer. The retry finds its version, but cannot tell what was there
  before it from what was written since.

Neither is acknowledged while such a version is alive. On a busy key a successor ends it within a
round trip. So the coordinator sends its copy to the replicas again, a few times at most. The put
succeeds once W of them have a copy without the older versions. Else it is `indeterminate`.
"""

from __future__ import annotations

from kvctl_node.causality.causal_context import Dot
from kvctl_node.causality.siblings import StoredObject
from kvctl_node.requests.read_round import ReadRound


def reported_from_before(reports: ReadRound, began_ms: int) -> frozenset[Dot]:
    """What the replicas reported to a put, without what was minted since it began.

    That may stay as a sibling: without this, puts of a busy key would fail in a sound cluster. The
    stamps decide only what the put waits for. A wrong clock can leave a sibling, and loses nothing.
    """
    later = {
        Dot(actor, counter)
        for stamp_ms, _, _, actor, counter, *_ in reports.recent.applied
        if stamp_ms >= began_ms
    }
    return frozenset(one.dot for one in reports.known.siblings) - later


def beside_first_round(stored: StoredObject, request: tuple[int, int]) -> frozenset[Dot]:
    """What a retry finds that may be older than its request.

    Nothing if the request's version has a second dot, or was minted by a retry: it has superseded
    what a read quorum held.
    """
    if any(one.request == request and (one.replaces or one.attempt) for one in stored.siblings):
        return frozenset()
    others = frozenset(one.dot for one in stored.siblings if one.request != request)
    return still_alive(others, stored)


def still_alive(older: frozenset[Dot], stored: StoredObject) -> frozenset[Dot]:
    """Those of them that are left in a copy which has seen the write.

    A single version is not among them: it is the write, or came after it.
    """
    if len(stored.siblings) == 1:
        return frozenset()
    return older.intersection(one.dot for one in stored.siblings)
