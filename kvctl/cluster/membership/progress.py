"""What changes among the members of a cluster, put together from what the nodes say.

The nodes agree on a map of members and owners, one epoch after the other. A change is through when
all nodes act by the newest map, and that map wants nothing more.

How much a new owner still lacks is an estimate: partitions hold about as many keys each.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from kvctl.schemas.cluster import BlockedBy, ChangesDocument, MovingDocument
from kvctl_node.protocol.admin_messages import ChangesAnswer

ARRIVED_MIN = 0.05
"""So much of what a node gains has to be there before its speed says anything: counts of keys are
estimates."""


def newest_of(answers: Mapping[str, ChangesAnswer]) -> ChangesAnswer | None:
    """What the node says that knows the newest map; None without any answer."""
    return max(answers.values(), key=lambda answer: answer.epoch, default=None)


def are_voting(answers: Mapping[str, ChangesAnswer]) -> bool:
    """Whether a map after the newest one is asked for, and not decided yet."""
    epoch = max((one.epoch for one in answers.values()), default=0)
    return any(one.voting and one.epoch == epoch for one in answers.values())


def changes_document(answers: Mapping[str, ChangesAnswer], names: Sequence[str]) -> ChangesDocument:
    """What `kvctl node changes` prints. `answers`: what nodes say, at least one; `names`: all."""
    newest = newest_of(answers)
    assert newest is not None
    # One change is through, and the next one on the way to the same goal is about to begin.
    is_between = newest.pending and newest.phase == "stable"
    moving = tuple(_moving(answers, newest))
    unknown = _unknown(names, answers, newest) if newest.pending else ()
    is_joiner_silent = any(newest.standing.get(name) == "joining" for name in unknown)
    return ChangesDocument(
        epoch=newest.epoch,
        phase="between" if is_between else newest.phase,
        nodes=(
            *(one for one, _ in moving),
            *(MovingDocument(name, keys_left=None, bytes_left=None) for name in unknown),
        ),
        blocked_by=tuple(
            BlockedBy(node=name, why=why)
            for name in names
            for why in dict.fromkeys(_reasons(name, answers, newest))
        ),
        eta_ms=None if is_joiner_silent else _longest([eta_ms for _, eta_ms in moving]),
    )


def _moving(
    answers: Mapping[str, ChangesAnswer], newest: ChangesAnswer
) -> Iterator[tuple[MovingDocument, int | None]]:
    """What the new owners still lack, and how many milliseconds that takes if it goes on as it did
    so far; None until enough has arrived to say so."""
    settled = [one for one in answers.values() if one.owned and not one.gained]
    settled = settled or [one for one in answers.values() if one.owned]
    partitions = sum(one.owned for one in settled) or 1
    keys_each = sum(one.keys for one in settled) / partitions
    bytes_each = sum(one.bytes for one in settled) / partitions
    for name, one in answers.items():
        if one.gaining and one.epoch == newest.epoch:
            keys_left = max(0, round(one.gaining * keys_each - one.arrived))
            bytes_left = round(keys_left * bytes_each / keys_each) if keys_each else 0
            wanted = one.gained * keys_each
            arrived = wanted - keys_left
            is_known = arrived > wanted * ARRIVED_MIN or not keys_left
            eta_ms = round(one.since_ms * keys_left / max(1.0, arrived)) if is_known else None
            yield MovingDocument(name, keys_left, bytes_left), eta_ms


def _unknown(
    names: Sequence[str], answers: Mapping[str, ChangesAnswer], newest: ChangesAnswer
) -> tuple[str, ...]:
    """The nodes that do not say what they lack by the newest map."""
    known = {name for name, answer in answers.items() if answer.epoch == newest.epoch}
    return tuple(name for name in names if name not in known)


def _longest(etas_ms: Sequence[int | None]) -> int | None:
    """Until the last one is there; None if nobody moves, or nobody knows of one."""
    known = [one for one in etas_ms if one is not None]
    return max(known) if known and len(known) == len(etas_ms) else None


def _reasons(
    name: str, answers: Mapping[str, ChangesAnswer], newest: ChangesAnswer
) -> Iterator[str]:
    """Why a node is not where the newest map wants it, or what is waited for because of it."""
    answer = answers.get(name)
    if answer is None:
        if newest.pending:
            yield "not responding"
    elif name in newest.members and answer.uuid != newest.members[name]:
        yield "has a new disk and cannot vote until a majority of the members admit it"
    elif answer.epoch < newest.epoch:
        yield f"has not received topology epoch {newest.epoch} yet"
    elif answer.voting:
        yield "waiting for a majority of the members to vote on a topology change"
    for other in answers.values():
        if other.epoch == newest.epoch:
            yield from (why for why in other.waits if _concerned(why, newest) == name)


def _concerned(why: str, newest: ChangesAnswer) -> str:
    """The member that a clause is about: the first it names, else the first there is."""
    words = why.replace(",", " ").split()
    return next((word for word in words if word in newest.members), min(newest.members))
