"""Which requests were applied to a key, and under which dots: so that one request is one write.

A client that got no answer sends the same request again, perhaps through another node. So the
record of a key remembers (request id → dot) pairs, and replicates them. A coordinator that receives
a retry asks a quorum for the id before it mints a dot. And a merge ends all dots of a request when
one of them has ended (`siblings`).

For the second end a pair has to be kept until no copy can be left under a dot that the others do
not know. So a pair may go once it is *settled*: all N primaries held the same versions, this pair's
among them, and no member keeps a hint for anybody (`kvctl_node.replication.replica.stability`).
Of the settled ones, the latest `PER_CLIENT` of each client and of all clients the youngest
`entries_max` stay for the retry window: a client that overwrites a key all day leaves no trail.

While an owner is away, nothing is settled. Then it matters which requests may have a second dot:

    sent once, and answered        one dot: each retry finds it    beyond a cap, the older half goes
    sent again, or left in doubt   perhaps another dot, alive on   stays until it is settled
                                   a copy that is away

A node that restarts cannot know which requests it had answered. Before it drops any of a key, it
marks its last ones, which then stay too (`after_restart`). They are dropped if the cap is reached
first: at another node, or here before the answer. Then a retry that was applied elsewhere can show
as a sibling again.

The cap is `HARD_CAP_FACTOR` times `entries_max`, and what goes is told (an event). `floor_ms` is
the stamp of the youngest pair that was dropped. What may have been dropped can no longer be decided
(`decides`), and the coordinator then answers `indeterminate`, which is the truth. So it does when a
request is sent again and as many as the cap stay already (`has_room`): nothing of them is
forgotten. Below the cap, merging is a union.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from operator import itemgetter

import mmh3
import msgspec

from kvctl_node.causality.causal_context import Dot, split_actor
from kvctl_node.errors import ProtocolError

PER_CLIENT = 3
"""Requests of one client remembered per key: it may have as many under way and retry each."""

HARD_CAP_FACTOR = 4

Applied = tuple[int, int, int, str, int, int, int]
"""(stamp in wall-clock ms, client, sequence, actor, counter, attempt, basis), the last four as the
`Sibling` has them that the request made. But a first attempt that was left in doubt is remembered
as a second one (`doubting`), and one that its node may not have answered as `BEFORE_RESTART`."""

BEFORE_RESTART = -1


class RecentRequests(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """Recently applied requests, youngest last."""

    floor_ms: int = 0
    applied: tuple[Applied, ...] = ()

    def find(self, client: int, sequence: int) -> Dot | None:
        """The latest dot under which a request was applied, None if it is not remembered."""
        for _, known_client, known_sequence, actor, counter, *_ in reversed(self.applied):
            if known_client == client and known_sequence == sequence:
                return Dot(actor, counter)
        return None

    def find_besides(self, client: int, sequence: int, dot: Dot) -> Dot | None:
        """Another dot under which the request was applied, None if none is remembered."""
        for _, known_client, known_sequence, actor, counter, *_ in self.applied:
            known = known_client == client and known_sequence == sequence
            if known and (actor, counter) != dot:
                return Dot(actor, counter)
        return None

    def decides(self, client: int, sequence: int, started_ms: int, skew_ms: int) -> bool:
        """Whether absence of a request first sent at `started_ms` proves it was not applied."""
        latest = sorted(one[2] for one in self.applied if one[1] == client)[-PER_CLIENT:]
        if len(latest) == PER_CLIENT and sequence < latest[0]:
            return False
        return started_ms - skew_ms > self.floor_ms

    def has_room(self, *, entries_max: int) -> bool:
        """Whether one more request may be remembered that stays until it is settled."""
        return sum(one[5] > 0 for one in self.applied) < HARD_CAP_FACTOR * entries_max

    def doubting(self, client: int, sequence: int, *, entries_max: int) -> RecentRequests:
        """The same, but this request stays until it is settled: its client was not told that it was
        applied, and may send it again, to replicas that do not know it either."""
        if not self.has_room(entries_max=entries_max):
            return self
        applied = [
            (*one[:5], max(1, one[5]), one[6]) if one[1:3] == (client, sequence) else one
            for one in self.applied
        ]
        return RecentRequests(self.floor_ms, tuple(applied))

    def after_restart(self, node: str, *, started_ms: int, entries_max: int) -> RecentRequests:
        """The same, but the last requests that a node applied before it started stay until they are
        settled: it may have died before it answered. At most `entries_max` stay for that reason."""
        room = entries_max - sum(one[5] == BEFORE_RESTART for one in self.applied)
        earlier = [
            one for one in self.applied if one[0] < started_ms and split_actor(one[3])[0] == node
        ]
        last = {one for one in earlier[-room:] if not one[5]} if room > 0 else set()
        applied = [
            (*one[:5], BEFORE_RESTART, one[6]) if one in last else one for one in self.applied
        ]
        return RecentRequests(self.floor_ms, tuple(applied))

    def union(self, other: RecentRequests, *, entries_max: int) -> RecentRequests:
        """What either side remembers, as far as the hard cap allows it."""
        if self == other:
            return self
        applied = sorted({*self.applied, *other.applied})
        return _capped(max(self.floor_ms, other.floor_ms), applied, entries_max)

    def with_request(
        self,
        applied: Applied,
        *,
        entries_max: int,
        retry_window_ms: int,
        settled: Collection[Applied] = (),
    ) -> RecentRequests:
        """One more. Of what is `settled`, what a retry cannot ask for any more is dropped.

        `settled` is `self.applied` itself where that holds for all of them, the usual case.
        """
        before = self.applied
        if not before:
            return RecentRequests(self.floor_ms, (applied,))
        if not settled:
            if before[-1] < applied and len(before) < entries_max:  # the usual case
                return RecentRequests(self.floor_ms, (*before, applied))
            return _capped(self.floor_ms, sorted([*before, applied]), entries_max)
        oldest_ms = applied[0] - retry_window_ms
        if (
            settled is before
            and len(before) == PER_CLIENT < entries_max
            and before[0][0] >= oldest_ms
            and before[-1] < applied
            and _are_in_sequence(before, applied)
        ):
            return RecentRequests(self.floor_ms, (*before[1:], applied))
        recent = [one for one in before if one[0] >= oldest_ms]
        floor_ms = max((one[0] for one in before if one[0] < oldest_ms), default=0)
        recent.append(applied)
        bounded = _bounded(max(self.floor_ms, floor_ms), sorted(recent), entries_max)
        kept = {*bounded.applied, *(one for one in before if one not in settled)}
        return _capped(bounded.floor_ms, sorted(kept), entries_max)


def _are_in_sequence(before: tuple[Applied, ...], applied: Applied) -> bool:
    """Whether one client made all these requests, and they were applied as it made them."""
    client, sequence = applied[1], applied[2]
    for one in reversed(before):
        if one[1] != client or one[2] >= sequence:
            return False
        sequence = one[2]
    return True


def _capped(floor_ms: int, applied: list[Applied], entries_max: int) -> RecentRequests:
    """All of it; where more than the hard cap were sent once, the younger half of those."""
    cap = HARD_CAP_FACTOR * entries_max
    if len(applied) > cap:
        lasting = {one[1:3] for one in applied if one[5]}
        passing = [one for one in applied if one[1:3] not in lasting]
        if len(passing) > cap:
            gone = passing[: len(passing) - cap // 2]
            floor_ms = max(floor_ms, gone[-1][0])
            applied = sorted({*applied}.difference(gone))
    return RecentRequests(floor_ms, tuple(applied))


def _bounded(floor_ms: int, applied: list[Applied], entries_max: int) -> RecentRequests:
    if len(applied) > PER_CLIENT:
        floor_ms, applied = _latest_of_each(floor_ms, applied)
    excess = len(applied) - entries_max
    if excess > 0:
        floor_ms = max(floor_ms, applied[excess - 1][0])
        applied = applied[excess:]
    return RecentRequests(floor_ms, tuple(applied))


def _latest_of_each(floor_ms: int, applied: list[Applied]) -> tuple[int, list[Applied]]:
    """Keep the `PER_CLIENT` latest requests of each client, by sequence; order by stamp stays.

    What goes was applied before all that stays of its client, so that evicting those later raises
    the floor above it. Where a client's requests were applied out of order, it is raised now.
    """
    by_client: dict[int, list[Applied]] = {}
    for one in applied:
        by_client.setdefault(one[1], []).append(one)
    gone: set[Applied] = set()
    for requests in by_client.values():
        if len(requests) > PER_CLIENT:
            requests.sort(key=itemgetter(2))
            oldest_kept_ms = min(one[0] for one in requests[-PER_CLIENT:])
            for one in requests[:-PER_CLIENT]:
                gone.add(one)
                if one[0] > oldest_kept_ms:
                    floor_ms = max(floor_ms, one[0])
    return floor_ms, [one for one in applied if one not in gone] if gone else applied


NO_REQUESTS = RecentRequests()

_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(RecentRequests)
encode_recent: Callable[[RecentRequests], bytes] = _encoder.encode
"""Bytes for the record and the wire."""
_NO_MEMORY = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
"""What decoding raises on bytes that are none."""


def decode_recent(data: bytes) -> RecentRequests:
    """Inverse of `encode_recent`; b"" is the empty memory. Raises `ProtocolError`."""
    if not data:
        return NO_REQUESTS
    try:
        return _decoder.decode(data)
    except _NO_MEMORY as error:
        raise ProtocolError(f"cannot decode idempotency records: {error}") from error


def check_all_recent(several: Iterable[bytes]) -> None:
    """Raises `ProtocolError` unless `decode_recent` takes each of these."""
    try:
        list(map(_decoder.decode, filter(None, several)))
    except _NO_MEMORY as error:
        raise ProtocolError(f"cannot decode idempotency records: {error}") from error


def fingerprint_of(recent: bytes) -> int:
    """A 64-bit hash of encoded requests, by which two memories are known to be the same; 0 if
    nothing is remembered."""
    return mmh3.mmh3_x64_128_utupledigest(recent)[0]


def mentions(recent: bytes, client: int, sequence: int) -> bool:
    """Whether encoded requests may hold this one; quick, and right when it says no."""
    return recent.find(_encoder.encode((client, sequence))[1:]) >= 0  # quicker than `in`
