"""Read and write availability of the ring, and the sentences that describe it.

A **side** is the set of nodes that some node can reach. A range is available on a side if a request
for it can succeed through at least one such node, which `request_model` decides.

If every key is linearizable, the predictions are for Paxos. Otherwise they are for plain keys, and
their descriptions point that out if the cluster also has linearizable keys.
"""

import dataclasses
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import cache, lru_cache

from msgspec import UNSET
from msgspec.structs import replace

from kvctl.health.caveats import with_reasons
from kvctl.health.links import Sides
from kvctl.health.multi_dc_quorum import MultiDcQuorum
from kvctl.health.request_model import (
    UNAVAILABLE,
    RangeAvailability,
    RangeHealth,
    ReadAvailability,
    RequestModel,
    best_of,
    range_availability,
)
from kvctl.schemas.faults import ClusterOutlook, SideOutlook
from kvctl.text.node_names import format_names, natural_order
from kvctl.text.write_waits import WriteKind, write_wait
from kvctl_node.config import QuorumConfig

Ranges = tuple[RangeAvailability, ...]
"""The availability of each range of the ring."""
_REQUESTS: Mapping[str, Callable[[RangeAvailability], bool]] = {
    "read": lambda item: item.reads >= ReadAvailability.STALE,
    "write": lambda item: item.writes is not RangeHealth.BROKEN,
}
_BOTH_REQUESTS = "read and write"


@lru_cache(maxsize=8)
def availability_by_side(model: RequestModel) -> Mapping[frozenset[str], Ranges]:
    """Evaluate every side. This is requested several times per second, and rarely changes."""
    reach = model.impairments.reach
    sides = distinct_sides(reach)
    groups = [frozenset(name for name in side if reach[name] == side) for side in sides]
    by_side = dict(zip(sides, zip(*range_availability(model, groups), strict=True), strict=True))
    if unsettled := model.impairments.unsettled:  # The bound must hold whether or not they fail.
        cut = model.impairments.cut | unsettled
        meanwhile = dataclasses.replace(model.impairments, cut=cut, unsettled=frozenset())
        alternatives = availability_by_side(model._replace(impairments=meanwhile))
        for side, group in zip(sides, groups, strict=True):
            others = (alternatives[other] for other in {meanwhile.reach[name] for name in group})
            by_side[side] = tuple(map(cache(best_of), zip(by_side[side], *others, strict=True)))
    return by_side


@lru_cache(maxsize=8)
def ring_availability(model: RequestModel, within: frozenset[str] | None = None) -> Ranges:
    """Return each range's best availability on any side, or on the sides `within` some nodes."""
    by_side = availability_by_side(model)
    sides = [by_side[side] for side in by_side if within is None or side & within]
    return (
        tuple(map(cache(best_of), zip(*sides, strict=True)))
        or (UNAVAILABLE,) * model.ring.partitions
    )


def _side_outlook(model: RequestModel, nodes: frozenset[str], ranges: Ranges) -> SideOutlook:
    through = (name for name in nodes if model.impairments.reach[name] == nodes)
    writes, reads = (
        Counter(availability.writes for availability in ranges),
        Counter(availability.reads for availability in ranges),
    )
    return SideOutlook(
        nodes=tuple(sorted(nodes, key=natural_order)),
        through=tuple(sorted(through, key=natural_order)),
        writes_full=writes[RangeHealth.FULL],
        writes_degraded=writes[RangeHealth.DEGRADED],
        no_writes=writes[RangeHealth.BROKEN],
        reads=reads[ReadAvailability.ALL],
        reads_stand_ins=reads[ReadAvailability.FALLBACK_KEYS],
        no_reads=reads[ReadAvailability.NONE],
        reads_stale=reads[ReadAvailability.STALE] or UNSET,
    )


def distinct_sides(reach: Mapping[str, frozenset[str]]) -> Sides:
    """Return the distinct sides, largest first.

    `reach` maps each node to the nodes that it can reach. The sides of a clean partition are
    disjoint, but one-way cuts and bridges make them overlap.
    """
    return tuple(sorted(set(reach.values()), key=lambda side: (-len(side), sorted(side))))


@lru_cache(maxsize=64)
def cluster_outlook(model: RequestModel) -> ClusterOutlook:
    """Summarize availability for clients that may use any side."""
    ranges = ring_availability(model)
    writes = Counter(availability.writes for availability in ranges)
    return ClusterOutlook(
        partitions=len(ranges),
        full=writes[RangeHealth.FULL],
        degraded=writes[RangeHealth.DEGRADED],
        no_write=writes[RangeHealth.BROKEN],
        no_read=sum(availability.reads is not ReadAvailability.ALL for availability in ranges),
        sides=tuple(_side_outlook(model, *side) for side in availability_by_side(model).items()),
    )


def predicted_keys(linearizable: Sequence[str]) -> str:
    """Return the noun for the keys that predictions cover, given the linearizable prefixes."""
    return "plain keys" if linearizable and "" not in linearizable else "keys"


def describe_exclusions(
    linearizable: Sequence[str], quorum: QuorumConfig, caveats: Sequence[str] = ()
) -> list[str]:
    """Return a sentence each about the failures, keys and writes that a preview does not cover."""
    sentences = [f"{with_reasons('This is an upper bound', caveats)}."] if caveats else []
    if predicted_keys(linearizable) != "keys":
        sentences.append(
            "This excludes linearizable keys, which need a majority of their replicas."
        )
    plain = write_wait(WriteKind.OVERWRITE, quorum.r, quorum.w).required(quorum.mode)
    if plain > quorum.w and uses_r_and_w(linearizable, quorum):
        sentences.append(
            f"This is for plain writes, which need R={plain} replicas; with --context or --blind, "
            f"W={quorum.w} is enough."
        )
    return sentences


def uses_r_and_w(linearizable: Sequence[str], quorum: QuorumConfig) -> bool:
    """Return False if R and W apply to no request at the default consistency level."""
    is_per_dc = isinstance(quorum, MultiDcQuorum) and quorum.level != "quorum"
    return "" not in linearizable and not is_per_dc


def describe_consequences(after: ClusterOutlook) -> list[str]:
    """Describe the lost quorums, and what each side could still read and write."""
    sides = [describe_side(side) for side in after.sides] or ["No nodes would be available."]
    return [*describe_lost_quorums(after), *sides]


def describe_lost_quorums(after: ClusterOutlook) -> list[str]:
    """Count the ranges that no side could write, and those that no side could read."""
    return [
        f"{count} of {after.partitions} ranges would have no {kind} quorum."
        for kind, count in (("write", after.no_write), ("read", after.no_read))
        if count
    ]


def describe_availability(
    sides: Mapping[str, Ranges], noun: str, *, is_exact: bool = True
) -> list[str]:
    """Return four versions of a clause about the failing requests, longest first.

    Return an empty list if no request fails or is stale. `sides` maps the letter of each side of a
    network partition to the ranges as that side sees them. Without a partition, its only key is "".
    `noun` is the word for what the ranges contain. The shares are upper bounds unless `is_exact`.
    """
    shares = {
        verb: [format_share(sum(map(is_served, ranges)), len(ranges)) for ranges in sides.values()]
        for verb, is_served in _REQUESTS.items()
    }
    if shares["read"] == shares["write"]:
        shares = {_BOTH_REQUESTS: shares["read"]}
    failing = {verb: values for verb, values in shares.items() if set(values) != {"100%"}}
    stale = _describe_stale_share(sides, noun)
    if not failing:
        longest = f"all {noun} are available, but {stale}" if is_exact else stale
        return [longest, stale, stale, "some reads may be stale"] if stale else []
    subjects = [f"side {letter}" if letter else "clients" for letter in sides]
    brief_subjects = [letter or "clients" for letter in sides]
    clauses, brief_clauses = [], []
    for verb, values in failing.items():
        bounds = [share if is_exact or share == "0%" else f"at most {share}" for share in values]
        brief_verb = "use" if verb == _BOTH_REQUESTS else verb
        clauses.append(_describe_shares(subjects, verb, bounds, noun))
        brief_clauses.append(_describe_shares(brief_subjects, brief_verb, bounds, noun))
    text = "; ".join(clauses)
    unaffected = "".join(f"; all {verb}s have a quorum" for verb in shares if verb not in failing)
    brief = "; ".join(brief_clauses)
    if stale:  # A stale read is easier to miss than a failure, so every version mentions it.
        kind = "requests" if "read" in failing or _BOTH_REQUESTS in failing else "writes"
        extent = "all" if failing == {"write": ["0%"] * len(sides)} else "some"
        shorter = (text, brief, f"{extent} {kind} fail")
        return [f"{text}; {stale}", *(f"{clause}; reads may be stale" for clause in shorter)]
    is_total = all(item == UNAVAILABLE for ranges in sides.values() for item in ranges)
    shortest = f"{'all' if is_total else 'some'} {noun} are unavailable"
    return [text + unaffected if is_exact else text, text, brief, shortest]


def _describe_stale_share(sides: Mapping[str, Ranges], noun: str) -> str:
    """Return a clause about the reads that fall back on `allow_stale`, or "" if none does."""
    shares = [
        f"{format_share(count, len(ranges))} of {noun}{f' on side {letter}' if letter else ''}"
        for letter, ranges in sides.items()
        if (count := sum(item.reads is ReadAvailability.STALE for item in ranges))
    ]
    return f"reads of {', '.join(shares)} may be stale" if shares else ""


def _describe_shares(subjects: Sequence[str], verb: str, shares: Sequence[str], noun: str) -> str:
    """Return a clause such as `side A can read 70% of keys, side B 30%`."""
    clause = f"{subjects[0]} can {verb} {shares[0]} of {noun}"
    for subject, share in zip(subjects[1:], shares[1:], strict=True):
        clause += f", {subject} {share}"
    return clause


def describe_side(side: SideOutlook) -> str:
    """Return a sentence that describes what clients on `side` can read and write.

    "Existing" keys were written before the network partition, and "new" keys on this side after it.
    If sides overlap, the subject is the nodes that reach the entire side, and the others follow in
    parentheses. A second sentence gives the share of stale reads, if there are any.
    """
    if side.reads_stale:
        total = side.reads + side.reads_stale + side.reads_stand_ins + side.no_reads
        readable = replace(side, reads=side.reads + side.reads_stale, reads_stale=UNSET)
        stale = _describe_share(side.reads_stale, total, "keys")
        return f"{describe_side(readable)} Reads of {stale} may be stale."
    names = format_names(side.through)
    if others := set(side.nodes).difference(side.through):
        names += f" (reaching {format_names(others)})"
    total = side.writes_full + side.writes_degraded + side.no_writes
    writable = total - side.no_writes
    kind = "existing keys" if side.reads_stand_ins else "keys"
    writes, reads = (
        _describe_share(writable, total, "keys"),
        _describe_share(side.reads, total, kind),
    )
    if not writable:
        if not side.reads:
            return f"{names} cannot read or write any keys."
        return f"{names} cannot write but can read {reads}."
    if side.reads_stand_ins:
        new = _describe_share(total - side.no_reads, total, "new keys")
        if not side.reads:
            return f"{names} can write {writes} and read {new}, but cannot read existing keys."
        return f"{names} can write {writes}, and read {reads} and {new}."
    if not side.reads:
        return f"{names} can write {writes} but cannot read any keys."
    if writes == reads:
        return f"{names} can read and write {writes}."
    return f"{names} can write {writes} and read {reads}."


def _describe_share(count: int, total: int, noun: str) -> str:
    return f"all {noun}" if count == total else f"{format_share(count, total)} of {noun}"


def format_share(count: float, total: int = 1) -> str:
    """Format a rounded percentage.

    Rounding never produces 0% or 100%; those appear only when they are exact.
    """
    share = round(100 * count / total)
    if count:
        share = max(share, 1)
    return f"{min(share, 99) if count < total else share}%"
