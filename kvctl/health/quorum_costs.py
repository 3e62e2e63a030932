"""What a set of faults costs with the cluster's quorum settings, and with the usual alternatives.

Every figure comes from `request_model`, for a client that may use any node, once the nodes have
noticed the faults. An *existing* key is on all of its primary replicas, and on no fallback node.

A read sees every acknowledged write if reads and writes use quorums of primary replicas, and those
overlap. Otherwise it can be stale, during the faults or until the replicas have converged. One
client that stays on a side without such a quorum is enough for that, so every side is examined.
"""

from collections.abc import Iterator
from statistics import fmean

from msgspec.structs import replace

from kvctl.health.availability import availability_by_side, distinct_sides, ring_availability
from kvctl.health.multi_dc_quorum import MultiDcQuorum
from kvctl.health.request_model import RangeHealth, ReadAvailability, RequestModel
from kvctl.schemas.faults import QuorumOutlook, StaleCause
from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import majority

QUORUM_LABELS = {
    "current": "current",
    "majority": "majority quorums",
    "one": "read one, write one",
    "fast-read": "read one, write all",
    "fast-write": "read all, write one",
}
"""What a table calls each `QuorumOutlook.name`."""


def compare_quorums(before: RequestModel, after: RequestModel) -> tuple[QuorumOutlook, ...]:
    """Predict the requests `after` a fault, with the cluster's settings and each alternative.

    The faults that were active `before` it may already have left writes on fallback nodes. If every
    key is linearizable, R and W apply to no key, so there are no alternatives.
    """
    names = {after.quorum: "current"}
    for name, quorum in () if after.is_linearizable else _alternatives(after.quorum):
        names.setdefault(quorum, name)
    return tuple(
        _predict(name, before._replace(quorum=quorum), after._replace(quorum=quorum))
        for quorum, name in names.items()
    )


def depends_on_coordinator(model: RequestModel) -> bool:
    """Return whether a node may accept a put and then fail it, although another could complete it.

    A node judges a put by the replicas that it reaches. It does not know that one of them rejects
    writes, or that the replica that relays the put within a data center cannot reach another.
    """
    state = model.impairments
    sides = distinct_sides(state.reach)
    has_relays = isinstance(model.quorum, MultiDcQuorum) and len(model.quorum.centers) > 1
    has_bridges = sum(map(len, sides)) > len(state.reach)
    return len(sides) > 1 and (bool(state.read_only) or (has_relays and has_bridges))


def readable_share(model: RequestModel) -> float:
    """Return the share of existing keys for which a get succeeds."""
    return fmean(item.reads >= ReadAvailability.STALE for item in ring_availability(model))


def _alternatives(current: QuorumConfig) -> Iterator[tuple[str, QuorumConfig]]:
    n = current.n
    if isinstance(current, MultiDcQuorum):
        current = replace(current, level="quorum")  # The other levels ignore R and W.
    sizes = {
        "majority": (majority(n), majority(n)),
        "one": (1, 1),
        "fast-read": (1, n),
        "fast-write": (n, 1),
    }
    for name, (r, w) in sizes.items():
        for mode in "sloppy", "strict":
            yield name, replace(current, r=r, w=w, mode=mode)


def _predict(name: str, before: RequestModel, after: RequestModel) -> QuorumOutlook:
    quorum, cause = after.quorum, _stale_cause(before, after)
    return QuorumOutlook(
        name=name,
        n=quorum.n,
        r=quorum.r,
        w=quorum.w,
        mode="linearizable" if after.is_linearizable else quorum.mode,
        level=after.level,
        get=readable_share(after),
        put=_writable_share(after),
        stale=cause is not None,
        stale_cause=cause,
    )


def _writable_share(model: RequestModel) -> float:
    return fmean(item.writes is not RangeHealth.BROKEN for item in ring_availability(model))


def _stale_cause(before: RequestModel, after: RequestModel) -> StaleCause | None:
    """Return the most basic reason why a read can miss an acknowledged write, if there is one."""
    quorum = after.quorum
    if after.level == "quorum" and quorum.r + quorum.w <= quorum.n:
        return "no_overlap"
    if after.level == "local" and isinstance(quorum, MultiDcQuorum) and len(quorum.centers) > 1:
        return "local_level"
    if quorum.mode == "strict":
        return None
    if any(map(_writes_need_fallbacks, (before, after))) or _reads_need_fallbacks(before, after):
        return "fallback_nodes"
    if any(item.reads is ReadAvailability.STALE for item in ring_availability(after)):
        return "allow_stale"
    return "one_side" if any(map(_a_side_lacks_primaries, (before, after))) else None


def _a_side_lacks_primaries(model: RequestModel) -> bool:
    """Return whether some side serves a request without a quorum of primary replicas."""
    primaries_only = availability_by_side(model._replace(needs_primary_acks=True))
    for side, ranges in availability_by_side(model).items():
        for actual, strict in zip(ranges, primaries_only[side], strict=True):
            can_write = actual.writes is not RangeHealth.BROKEN
            reads_fallbacks = actual.reads is ReadAvailability.FALLBACK_KEYS
            if can_write and (strict.writes is RangeHealth.BROKEN or reads_fallbacks):
                return True
            if actual.reads is ReadAvailability.STALE:
                return True
    return False


def _writes_need_fallbacks(model: RequestModel) -> bool:
    """Return whether a put can succeed without a write quorum of primary replicas."""
    return _writable_share(model) > _writable_share(model._replace(needs_primary_acks=True))


def _reads_need_fallbacks(before: RequestModel, after: RequestModel) -> bool:
    """Return whether a get can count a fallback node, which an earlier put has given the key."""
    return any(
        later.reads is ReadAvailability.FALLBACK_KEYS
        and RangeHealth.DEGRADED in (earlier.writes, later.writes)
        for earlier, later in zip(ring_availability(before), ring_availability(after), strict=True)
    )
