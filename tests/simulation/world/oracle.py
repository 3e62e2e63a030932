"""The oracle: sees every disk and every answer, and judges them against the promises.

It learns of each version when the turn that mints it writes it, with what that put was entitled to
supersede: nothing for a blind put, what its context covers for one with a context, what its
coordinator knew for an overwriting one. All judgements follow from this relation, and none from
what the nodes themselves conclude:

* an object may have seen a version only if it still has it, or has one that rightly ended it (1);
* it may not hold two versions of which one ended the other (4, 8);
* a put that is over supersedes nothing that began later, by whichever attempt (22);
* an answer's context covers no more than what its client has seen or wrote (4);
* an acknowledged version is durable on W distinct nodes by the time of the answer (19).

Requests and answers are seen at the nodes' doors: what a client no longer waited for counts, too.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from math import inf
from typing import TYPE_CHECKING

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, Dot
from kvctl_node.causality.context_token import decode_token
from kvctl_node.causality.dvvset import Sibling, StoredObject, decode_context, decode_object
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientReply,
    Failed,
    GetDone,
    PutDone,
    PutKind,
    RepairMode,
)
from tests.simulation.world.evictions import is_retry_of_evicted
from tests.simulation.world.history import KeyHistory, PutState, Read, Version, Write, name_of
from tests.simulation.world.quorums import Quorums
from tests.simulation.world.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.world.checked_hosts import JudgedHosts
    from tests.simulation.world.disk_oracle import DiskOracle

decoded = lru_cache(maxsize=1 << 14)(decode_object)
"""`decode_object`, which is asked for the same bytes by every copy."""


def dots_of(content: bytes) -> set[Dot]:
    """The versions in a copy; b"" is none."""
    return {one.dot for one in decoded(content).siblings} if content else set()


class Oracle:
    """What is known of all keys, and the judgements on answers and on the settled state."""

    def __init__(self, world: JudgedHosts, config: ClusterConfig) -> None:
        self.world = world
        self.quorums = Quorums(config, world.center_of)
        self.truncates = config.limits.clock_entries < 100
        """Clocks may be shortened: old copies may look concurrent."""
        timing = config.timing
        self.turnaround_s = (2 * timing.replica_timeout_ms + 4 * timing.clock_skew_ms) / 1000
        """How long one request may be at work inside the cluster."""
        self.keys: dict[bytes, KeyHistory] = {}
        self.disks: dict[str, DiskOracle] = {}
        self.destroyed: set[str] = set()
        """Nodes whose disk lost something that it had acknowledged."""
        self.owners_only = config.quorum.mode == "strict"
        """Whether nobody stands in for an owner: in strict mode, and while all nodes are well."""
        self.is_calm = False
        """Whether so little is broken that an overwrite can ask some owner what it held."""
        self._gets: dict[int, tuple[ClientGet, float]] = {}
        """Unanswered request → when it came."""
        self._puts: dict[int, Write] = {}

    def history(self, key: bytes) -> KeyHistory:
        """What is known of a key."""
        history = self.keys.get(key)
        if history is None:
            history = self.keys[key] = KeyHistory(key)
        return history

    # ------------------------------------------------------------ objects

    def judge_object(self, history: KeyHistory, stored: StoredObject, where: str) -> None:
        """Whether some copy, anywhere, may be what it is."""
        alive = {sibling.dot for sibling in stored.siblings}
        ended = history.known_with(alive)
        for dot, version in history.versions.items():
            if (
                dot not in ended
                and stored.context.covers(*dot)
                and not self._taken_back(version, stored, ended)
            ):
                raise Violation(
                    1,
                    history.key,
                    f"{where} has seen {text_of(dot)} of {version.write} and holds neither it nor "
                    f"anything that superseded it, but {_texts(alive)}.",
                )
        if self.truncates:
            return
        for dot in alive:
            for other in alive & history.seen_ended_by(dot):
                raise Violation(
                    4,
                    history.key,
                    f"{where} still holds {text_of(other)} beside {text_of(dot)}, "
                    "which superseded it.",
                )
        revived = alive & (history.forgotten - history.reaped)
        if revived:
            raise Violation(8, history.key, f"{where} holds {_texts(revived)} again, after a reap.")

    def _taken_back(self, version: Version, stored: StoredObject, ended: set[Dot]) -> bool:
        """Whether a second application of a request was undone, its first one being known, and all
        that it had superseded having ended otherwise."""
        applied = version.write.dots - {version.dot}
        others = version.ended - {version.dot}
        return any(dot in ended for dot in applied) and all(
            dot in ended or not stored.context.covers(*dot) for dot in others
        )

    def sibling_version(self, history: KeyHistory, sibling: Sibling) -> Version | None:
        """The known version of a sibling, None for a new one. Raises `Violation`."""
        request, dot = sibling.request, sibling.dot
        write = history.writes.get(request)
        if write is None:
            raise Violation(
                21, history.key, f"{text_of(dot)} is of {name_of(request)}: unheard of."
            )
        known = history.versions.get(dot)
        if sibling.value != write.value or (known is not None and known.write is not write):
            other = "" if known is None else f" and {known.write}"
            raise Violation(
                2, history.key, f"{text_of(dot)} names {sibling.value!r} of {write}{other}."
            )
        return known

    # ------------------------------------------------------------ what clients do

    def on_request(self, request: ClientGet | ClientPut) -> None:
        """A request, or another attempt at it, comes to a node."""
        if isinstance(request, ClientGet):
            self._gets[request.id] = request, self.world.time.time_s
            return
        writes, name = self.history(request.key).writes, (request.client, request.sequence)
        write = writes.get(name)
        if write is None:
            write = writes[name] = self._new_write(request)
        elif write.outcome is PutState.REFUSED:
            write.outcome = PutState.UNKNOWN
        write.sent_again |= request.attempt > 0
        write.last_id, write.over_s = request.id, inf
        self._puts[request.id] = write

    def _new_write(self, request: ClientPut) -> Write:
        quorum, seen = self.quorums.config.quorum, EMPTY_CONTEXT
        if request.kind == PutKind.CONTEXT:
            cluster_id = self.quorums.config.cluster_id
            seen = decode_token(request.context, cluster_id=cluster_id, key=request.key)
        return Write(
            request=(request.client, request.sequence),
            key=request.key,
            value=request.value,
            kind=PutKind(request.kind),
            seen=seen,
            w=request.w or quorum.w,
            strict=self.owners_only,
            started_s=self.world.time.time_s,
            found=self._held_by_all(request.key) if self.is_calm else frozenset(),
        )

    def _held_by_all(self, key: bytes) -> frozenset[Dot]:
        """The versions of a key, if all owners hold the same."""
        copies = {self.disks[name].content_of(key) for name in self.world.owners_of(key)}
        return frozenset(dots_of(copies.pop()) if len(copies) == 1 else ())

    def on_reply(self, reply: ClientReply) -> None:
        """Judge what a node answers, whether its client still waits or not. Raises `Violation`."""
        if reply.id in self._puts:
            self._on_put_ended(self._puts.pop(reply.id), reply)
        elif reply.id in self._gets:
            request, started_s = self._gets.pop(reply.id)
            if isinstance(reply, GetDone):
                self._on_get_done(request, reply, started_s)

    def _on_put_ended(self, write: Write, reply: ClientReply) -> None:
        if isinstance(reply, PutDone):
            if write.outcome is not PutState.ACKED:
                write.outcome, write.ended_s = PutState.ACKED, self.world.time.time_s
                write.coordinator = reply.coordinator
            if reply.id == write.last_id:
                write.over_s = self.world.time.time_s
            self.judge_put_done(write, reply)
        elif write.outcome is not PutState.ACKED:
            assert isinstance(reply, Failed)
            is_unknown = write.sent_again or reply.kind == FailureKind.INDETERMINATE
            write.outcome = PutState.UNKNOWN if is_unknown else PutState.REFUSED

    def _on_get_done(self, request: ClientGet, reply: GetDone, started_s: float) -> None:
        self.judge_read(
            Read(
                key=request.key,
                r=request.r or self.quorums.config.quorum.r,
                strict=self.owners_only,
                blocking=request.repair == RepairMode.BLOCKING,
                started_s=started_s,
                ended_s=self.world.time.time_s,
                content=reply.content,
                context=decoded(reply.content).context if reply.content else EMPTY_CONTEXT,
                replied=reply.replied,
                coordinator=reply.coordinator,
            )
        )

    # ------------------------------------------------------------ answers

    def judge_put_done(self, write: Write, reply: PutDone) -> None:
        """Whether a put was rightly acknowledged."""
        history = self.keys[write.key]
        slots = {reply.hinted.get(node, node) for node in reply.acked}
        needed = self.quorums.of_write(write.w, reply.coordinator)
        if not self.quorums.is_met(needed, slots):
            raise Violation(
                19, write.key, f"{write}: {reply.acked} are fewer than W={write.w} slots."
            )
        versions = [history.versions[dot] for dot in write.dots]
        durable_on = max((version.holders for version in versions), key=len, default=set())
        if not any(self.quorums.is_met(needed, version.holders) for version in versions):
            raise Violation(
                19,
                write.key,
                f"{write}: acknowledged with W={write.w}, durable on {sorted(durable_on)}.",
            )
        context = decode_context(reply.context)
        if write.kind is PutKind.OVERWRITE:
            allowed = history.with_other_attempts(history.ended_by(write.dots | history.reaped))
        else:
            allowed = {dot for dot in history.versions if write.seen.covers(*dot)} | write.dots
        for dot, version in history.versions.items():
            if dot not in allowed and context.covers(*dot):
                raise Violation(
                    4,
                    write.key,
                    f"the answer to {write} claims to have seen {text_of(dot)} of {version.write}, "
                    "which its client has not.",
                )

    def judge_read(self, read: Read) -> None:
        """Whether a get was rightly answered."""
        history = self.history(read.key)
        if read.content:
            self._judge_content(history, read)
        else:
            self._judge_absence(read)
        if read.strict:
            self._judge_freshness(history, read)
            self._judge_monotony(history, read)
        history.reads.append(read)

    def _judge_content(self, history: KeyHistory, read: Read) -> None:
        stored = decoded(read.content)
        for sibling in stored.siblings:
            version = self.sibling_version(history, sibling)
            if version is None or not version.durable:
                raise Violation(
                    19, read.key, f"{text_of(sibling.dot)} was read and is on no disk at all."
                )
        self.judge_object(history, stored, "an answer to a get")

    def _judge_absence(self, read: Read) -> None:
        owners = self.world.ever_owned(read.key)
        liars = [
            node
            for node in read.replied
            if node not in owners or self.disks[node].had_all_along(read.key, read.started_s)
        ]
        if liars:
            raise Violation(
                10, read.key, f'"not found" on the word of {liars}, which held it or own it not.'
            )

    def _judge_freshness(self, history: KeyHistory, read: Read) -> None:
        known = history.known_with(dots_of(read.content))
        quorums = self.quorums
        answered = quorums.of_read(read.r, read.coordinator)
        for write in history.writes.values():
            due = write.outcome is PutState.ACKED and write.ended_s < read.started_s
            if not (due and write.strict):
                continue
            if not quorums.must_meet(quorums.of_write(write.w, write.coordinator), answered):
                continue
            if not known & write.dots:
                raise Violation(
                    10,
                    read.key,
                    f"{write} was acknowledged at {write.ended_s:.3f} with W={write.w}, and the "
                    f"read that began at {read.started_s:.3f} with R={read.r} missed it.",
                )

    def _judge_monotony(self, history: KeyHistory, read: Read) -> None:
        if not read.blocking or self.truncates:
            return
        forgotten = history.forgotten
        answered = self.quorums.of_read(read.r, read.coordinator)
        for earlier in history.reads:
            if not (earlier.blocking and earlier.strict and earlier.ended_s < read.started_s):
                continue
            if earlier.r >= 0 and len(self.destroyed) > self.quorums.n - earlier.r:
                continue  # it made sure of N - R + 1 copies, and as many disks were destroyed
            for dot in history.versions:
                if earlier.r >= 0 and read.r >= 0:
                    is_promised = earlier.r <= read.r
                else:
                    before = self.quorums.of_read(earlier.r, earlier.coordinator)
                    is_promised = before == answered
                seen_then = is_promised and earlier.context.covers(*dot)
                if seen_then and not read.context.covers(*dot) and dot not in forgotten:
                    raise Violation(
                        11,
                        read.key,
                        f"{text_of(dot)} was seen by the blocking read that ended at "
                        f"{earlier.ended_s:.3f} and not by the one at {read.started_s:.3f}.",
                    )

    # ------------------------------------------------------------ the settled state

    def judge_settled(self, key: bytes, content: bytes) -> None:
        """Whether what all primaries agree on is what should be left of the key's history."""
        history, alive = self.history(key), dots_of(content)
        self._judge_one_write(history, alive)
        for write in history.writes.values():
            is_acked = write.outcome is PutState.ACKED
            if is_acked and write.kind is PutKind.OVERWRITE and write.found & alive:
                raise Violation(8, key, f"{write} has left what all owners held before.")
            durable = [dot for dot in write.dots if history.versions[dot].durable]
            if write.outcome is PutState.REFUSED and durable:
                raise Violation(21, key, f"{write} is stored as {_texts(durable)}.")
            if is_acked and not self.truncates:
                self._judge_end_of(history, write, alive)

    def _judge_one_write(self, history: KeyHistory, alive: set[Dot]) -> None:
        """What was superseded under one dot is not there under another."""
        if self.truncates or history.damaged:
            return
        superseded: set[Dot] = set()
        for dot in alive:
            version = history.versions[dot]
            superseded |= version.seen_ended - version.overtaken - {dot}
        for dot in alive:
            version = history.versions[dot]
            for other in version.write.dots & superseded - alive:
                first = history.versions[other]
                if version.goes_with(first) and not self._lost_to_the_cap(version, first):
                    raise Violation(
                        8,
                        history.key,
                        f"{text_of(dot)} of {version.write} is there, which was superseded "
                        f"as {text_of(other)}.",
                    )

    def _lost_to_the_cap(self, retry: Version, first: Version) -> bool:
        """Return True in the documented case: the cap evicted the only link between two dots."""
        key = first.write.key
        return is_retry_of_evicted(retry, first) and not any(
            self.disks[name].has_request_id(key, first.dot) for name in self.world.owners_of(key)
        )

    def _judge_end_of(self, history: KeyHistory, write: Write, alive: set[Dot]) -> None:
        """What an acknowledged put superseded is gone for good, whatever name it got since."""
        for other in history.writes.values():
            # A request that was sent twice may have been applied twice, under unrelated names.
            is_twice = other.sent_again or other.outcome is PutState.UNKNOWN
            names = alive & other.dots
            if names and other is not write and not is_twice:
                if write.kind is PutKind.CONTEXT:
                    superseded = any(write.seen.covers(*dot) for dot in other.dots)
                else:
                    superseded = self._should_overwrite(history, write, other)
                if superseded:
                    raise Violation(
                        8,
                        history.key,
                        f"{_texts(names)} of {other} is there, which {write} had superseded.",
                    )

    def _should_overwrite(self, history: KeyHistory, write: Write, other: Write) -> bool:
        """Whether every read quorum of an overwriting put must have met the other one."""
        quorums = self.quorums
        return (
            write.kind is PutKind.OVERWRITE
            and write.strict
            and not history.damaged
            and other.outcome is PutState.ACKED
            and other.ended_s < write.started_s
            and quorums.must_meet(
                quorums.of_overwrite(write.w, write.coordinator),
                quorums.of_write(other.w, other.coordinator),
            )
        )


def text_of(dot: Dot) -> str:
    """A dot as people read it."""
    return f"{dot.actor}:{dot.counter}"


def _texts(dots: Iterable[Dot]) -> str:
    return ", ".join(sorted(text_of(dot) for dot in dots))
