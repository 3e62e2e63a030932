"""The oracle, which checks every disk write and response for a plain key.

The oracle learns of each version in the turn that creates it, along with what the put was entitled
to supersede. A blind put may supersede nothing, a put with a causal context what that context
covers, and an overwrite what its coordinator had seen. Every check follows from this relation and
not from the nodes' own conclusions. The numbers refer to `violation.py`:

* An object's context covers a version only if the object holds that version or one that
  legitimately superseded it (1).
* An object does not hold two versions of which one superseded the other (4, 8).
* No attempt of a completed put supersedes a write that started later (22).
* A response's context covers only what its client has seen or written (4).
* An acknowledged version is durable on W distinct nodes by the time of the response (19).
* A response omits a version as expired if and only if its coordinator's clock says so (1, 27).

Requests and responses are observed at the nodes, so responses that arrive after the client has
timed out are checked too.
"""

from collections.abc import Iterable
from dataclasses import replace
from functools import lru_cache
from math import inf
from typing import TYPE_CHECKING

from msgspec import structs

from kvctl.extensions.check.history.operation import Outcome
from kvctl.extensions.simulated_cluster.network import Link
from kvctl_node.causality.backup_restore import restore_object
from kvctl_node.causality.causal_context import EMPTY_CONTEXT, Dot
from kvctl_node.causality.context_token import decode_token
from kvctl_node.causality.dvvset import Sibling, StoredObject, decode_context, decode_object
from kvctl_node.config import ClusterConfig, QuorumConfig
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
from tests.simulation.world.calls import Call
from tests.simulation.world.cluster_times import ClusterTimes
from tests.simulation.world.evictions import is_retry_of_evicted
from tests.simulation.world.history import (
    KeyHistory,
    PutState,
    Read,
    Request,
    Version,
    Write,
    format_request,
)
from tests.simulation.world.keys import Kind, kind_of
from tests.simulation.world.quorums import Quorums
from tests.simulation.world.typed_dots import TypedDots
from tests.simulation.world.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.world.checked_hosts import CheckedHosts
    from tests.simulation.world.disk_oracle import DiskOracle

decode_cached = lru_cache(maxsize=1 << 14)(decode_object)
"""A cached `decode_object`, since every replica stores the same bytes."""


def sibling_dots_of(content: bytes) -> set[Dot]:
    """Return the dots of the siblings in encoded content, which may be empty."""
    return {sibling.dot for sibling in decode_cached(content).siblings} if content else set()


class Oracle:
    """The history of every key, and the checks on responses and on the converged state."""

    def __init__(self, world: CheckedHosts, config: ClusterConfig) -> None:
        self.world = world
        self.quorums = Quorums(config, world.dc_of)
        timing = config.timing
        self.turnaround_s = (2 * timing.replica_timeout_ms + 4 * timing.clock_skew_ms) / 1000
        """The longest time that a request can remain active inside the cluster."""
        self.times = ClusterTimes()
        self.keys: dict[bytes, KeyHistory] = {}
        self.disks: dict[str, DiskOracle] = {}
        self.destroyed: set[str] = set()
        """Nodes whose disks lost acknowledged data."""
        self.has_lost_all_replicas = False
        """Whether a drill has wiped a whole replica set, so that reads may miss any write."""
        self.primaries_only = config.quorum.mode == "strict"
        """Whether no fallback nodes are in use: in strict mode, or while all nodes are healthy."""
        self.has_mixed_quorums = False
        self.is_calm = False
        """Whether faults are limited enough that an overwrite can always read from some replica."""
        self.typed_dots = TypedDots()
        self._gets: dict[tuple[Link | None, int], tuple[ClientGet, float]] = {}
        """Each get and its first arrival time, by client link and message ID."""
        self._puts: dict[tuple[Link | None, int], list[Write]] = {}
        self._writes: dict[Request, list[Write]] = {}
        """The writes of each request. Only a restore has more than one."""

    def allow_quorum(self, quorum: QuorumConfig) -> None:
        """Expect only what both these defaults and all earlier ones guarantee.

        The nodes adopt new defaults one by one, and those do not apply to existing data.
        """
        config = self.quorums.config
        old = config.quorum
        if quorum == old:
            return
        mode = old.mode if old.mode == quorum.mode else "sloppy"
        weakest = QuorumConfig(
            max(old.n, quorum.n), min(old.r, quorum.r), min(old.w, quorum.w), mode
        )
        self.quorums = Quorums(structs.replace(config, quorum=weakest), self.world.dc_of)
        self.has_mixed_quorums = True
        self.primaries_only &= self.is_calm or mode == "strict"
        for history in self.keys.values():
            for write in history.writes.values():
                write.w = min(write.w, weakest.w)
                write.strict &= mode == "strict"

    def history(self, key: bytes) -> KeyHistory:
        """Return a key's history, creating it if needed."""
        history = self.keys.get(key)
        if history is None:
            history = self.keys[key] = KeyHistory(key)
        return history

    # ------------------------------------------------------------ Objects

    def check_object(
        self,
        history: KeyHistory,
        stored: StoredObject,
        where: str,
        hidden: frozenset[Dot] = frozenset(),
    ) -> None:
        """Check that an object's siblings and causal context are consistent with the history."""
        alive = {sibling.dot for sibling in stored.siblings}
        accounted = history.accounted_for(alive | hidden)
        for dot, version in history.versions.items():
            if (
                dot not in accounted
                and stored.context.covers(*dot)
                and not self._is_undone_duplicate(version, stored, accounted)
            ):
                raise Violation(
                    1,
                    history.key,
                    f"{where} covers {format_dot(dot)} of {version.write} but holds neither it nor "
                    f"a successor, only {_format_dots(alive)}",
                )
        for dot in alive:
            for other in alive & history.excluded_siblings(dot):
                raise Violation(
                    4,
                    history.key,
                    f"{where} still holds {format_dot(other)} alongside {format_dot(dot)}, "
                    "which superseded it",
                )
        resurrected = alive & (history.reaped_closure - history.reaped)
        if resurrected:
            raise Violation(
                8,
                history.key,
                f"{where} holds {_format_dots(resurrected)} again after tombstone GC",
            )

    def _is_undone_duplicate(
        self, version: Version, stored: StoredObject, accounted: set[Dot]
    ) -> bool:
        """Return True if `version` is a duplicate application of a request that was safely undone.

        Another application of the request must be accounted for, and so must every covered version
        that the duplicate superseded.
        """
        applied = version.write.dots - {version.dot}
        others = version.superseded - {version.dot}
        return any(dot in accounted for dot in applied) and all(
            dot in accounted or not stored.context.covers(*dot) for dot in others
        )

    def sibling_version(self, history: KeyHistory, sibling: Sibling) -> Version | None:
        """Check a sibling against the history, and return its version, or None if it is new."""
        request, dot = sibling.request, sibling.dot
        write = history.write_of(sibling)
        if write is None:
            raise Violation(
                21,
                history.key,
                f"{format_dot(dot)} belongs to unknown request {format_request(request)}",
            )
        known = history.versions.get(dot)
        differs = (sibling.value, sibling.expires_ms) != (write.value, write.expires_ms)
        if differs or (known is not None and known.write is not write):
            other = "" if known is None else f" and {known.write}"
            raise Violation(
                2, history.key, f"{format_dot(dot)} identifies {sibling.value!r} of {write}{other}"
            )
        return known

    # ------------------------------------------------------------ Client requests

    def on_request(self, request: ClientGet | ClientPut, link: Link | None = None) -> None:
        """Record the arrival of a request or a retry. `link` is None for a raw request."""
        if kind_of(request.key) is not Kind.PLAIN:
            return
        if isinstance(request, ClientGet):
            _, arrived_s = self._gets.get((link, request.id), (None, self.world.time.time_s))
            self._gets[link, request.id] = request, arrived_s
            return
        self._puts[link, request.id] = writes = self._writes_of(request)
        for write in writes:
            if write.outcome is PutState.REJECTED:
                write.outcome = PutState.UNKNOWN
                if not write.restored_with:
                    write.expires_ms = request.expires_ms  # A TTL restarts after a rejection.
            write.w = min(write.w, request.w or write.w)  # A named quorum shrinks with N.
            write.retried |= request.attempt > 0
            if link is None:
                write.last_id, write.completed_s = request.id, inf

    def on_call(self, call: Call) -> None:
        """Record the outcome that the client library reported for a write."""
        history = self.history(call.request.key)
        for write in self._writes_of(call.request):
            write.reported_as_rejected = call.outcome is Outcome.FAIL
            if call.error is None:
                if write.outcome is not PutState.ACKED:
                    raise Violation(19, write.key, f"{write} succeeded without an acknowledgment")
                write.completed_s = call.ended_s
                for dot in sorted(write.dots):
                    self.check_no_later_write_superseded(history, history.versions[dot])

    def check_no_later_write_superseded(self, history: KeyHistory, version: Version) -> None:
        write = version.write
        for dot in sorted(version.seen_superseded):
            later = history.versions[dot].write
            if later.started_s > write.completed_s:
                message = (
                    f"{write} completed at {write.completed_s:.3f} but supersedes later {later}"
                )
                raise Violation(22, history.key, message)

    def dots_of(self, requests: Iterable[Request]) -> set[Dot]:
        """Return the dots that these requests have created."""
        return {dot for name in requests for write in self._writes[name] for dot in write.dots}

    def _writes_of(self, request: ClientPut) -> list[Write]:
        """Return the writes of a request, adding them to the history if they are new."""
        name = request.client, request.sequence
        if name not in self._writes:
            is_restore = request.kind == PutKind.RESTORE
            writes = self._restored_writes(request) if is_restore else [self._new_write(request)]
            self._writes[name] = writes
            self.history(request.key).writes.update({write.request: write for write in writes})
        return self._writes[name]

    def _restored_writes(self, request: ClientPut) -> list[Write]:
        """Return a put with a causal context for each version in a restore."""
        siblings = restore_object(
            request.value,
            EMPTY_CONTEXT,
            request=(request.client, request.sequence),
            stamp_ms=request.started_ms,
            limits=self.quorums.config.limits,
            allow_expiry=True,
        ).siblings
        return [
            replace(
                self._new_write(request),
                request=sibling.dot,
                kind=PutKind.CONTEXT,
                value=sibling.value,
                expires_ms=sibling.expires_ms,
                restored_with=frozenset(other.dot for other in siblings),
            )
            for sibling in siblings
        ]

    def _new_write(self, request: ClientPut) -> Write:
        quorum, seen = self.quorums.config.quorum, EMPTY_CONTEXT
        if request.kind in (PutKind.CONTEXT, PutKind.RESTORE):
            cluster_id = self.quorums.config.cluster_id
            seen = decode_token(request.context, cluster_id=cluster_id, key=request.key)
        return Write(
            request=(request.client, request.sequence),
            key=request.key,
            value=request.value,
            expires_ms=request.expires_ms,
            kind=PutKind(request.kind),
            seen=seen,
            w=request.w or quorum.w,
            strict=self.primaries_only,
            started_s=self.world.time.time_s,
            must_supersede=self._held_by_all(request.key) if self.is_calm else frozenset(),
        )

    def _held_by_all(self, key: bytes) -> frozenset[Dot]:
        """Return the key's versions if all replicas agree on them, or else an empty set."""
        contents = {self.disks[name].content_of(key) for name in self.world.replicas_of(key)}
        return frozenset(sibling_dots_of(contents.pop()) if len(contents) == 1 else ())

    def on_reply(self, reply: ClientReply, link: Link | None = None) -> None:
        """Check a node's response, even if its client has timed out."""
        for write in self._puts.get((link, reply.id), ()):
            self._on_put_ended(write, reply)
        if isinstance(reply, GetDone) and (link, reply.id) in self._gets:
            request, started_s = self._gets[link, reply.id]
            self._on_get_done(request, reply, started_s)

    def _on_put_ended(self, write: Write, reply: ClientReply) -> None:
        if isinstance(reply, PutDone):
            if write.outcome is not PutState.ACKED:
                write.outcome, write.ended_s = PutState.ACKED, self.world.time.time_s
                write.coordinator = reply.coordinator
            if reply.id == write.last_id:
                write.completed_s = self.world.time.time_s
            self.check_put_done(write, reply)
        elif write.outcome is not PutState.ACKED:
            assert isinstance(reply, Failed)
            is_unknown = write.retried or reply.kind == FailureKind.INDETERMINATE
            write.outcome = PutState.UNKNOWN if is_unknown else PutState.REJECTED

    def _on_get_done(self, request: ClientGet, reply: GetDone, started_s: float) -> None:
        self.check_read(
            Read(
                key=request.key,
                r=request.r or self.quorums.config.quorum.r,
                strict=self.primaries_only,
                blocking=request.repair == RepairMode.BLOCKING,
                started_s=started_s,
                ended_s=self.world.time.time_s,
                content=reply.content,
                context=decode_cached(reply.content).context if reply.content else EMPTY_CONTEXT,
                replied=reply.replied,
                coordinator=reply.coordinator,
                hidden=self._judge_expiry(request.key, reply, started_s),
            )
        )

    # ------------------------------------------------------------ Responses

    def _judge_expiry(self, key: bytes, reply: GetDone, started_s: float) -> frozenset[Dot]:
        """Check that a response shows no expired value, and return the versions it may hide."""
        versions = self.history(key).versions
        expiring = [dot for dot, version in versions.items() if version.write.expires_ms]
        if not (expiring and reply.content):
            return frozenset()
        earliest_ms, latest_ms = self.times.bounds_ms(reply.coordinator, started_s)
        for dot in sibling_dots_of(reply.content).intersection(expiring):
            if versions[dot].write.has_expired(earliest_ms):
                raise Violation(27, key, f"{format_dot(dot)} was read after it had expired")
        context = decode_cached(reply.content).context
        return frozenset(
            dot
            for dot in expiring
            if context.covers(*dot) and versions[dot].write.has_expired(latest_ms)
        )

    def check_put_done(self, write: Write, reply: PutDone) -> None:
        """Check that an acknowledged put met its write quorum and returned a valid context."""
        history = self.keys[write.key]
        slots = {reply.hinted.get(node, node) for node in reply.acked}
        needed = self.quorums.for_write(write.w, reply.coordinator)
        if not self.quorums.is_met(needed, slots):
            raise Violation(
                19, write.key, f"{write}: {reply.acked} cover fewer than W={write.w} replicas"
            )
        versions = [history.versions[dot] for dot in write.dots]
        durable_on = max((version.holders for version in versions), key=len, default=set())
        if not any(self.quorums.is_met(needed, version.holders) for version in versions):
            raise Violation(
                19,
                write.key,
                f"{write}: acknowledged with W={write.w}, but durable only on {sorted(durable_on)}",
            )
        context = decode_context(reply.context)
        if write.kind is PutKind.OVERWRITE:
            allowed = history.with_other_attempts(
                history.superseded_closure(write.dots | history.reaped)
            )
        else:
            allowed = {dot for dot in history.versions if write.seen.covers(*dot)}
            allowed |= write.dots | write.restored_with
        for dot, version in history.versions.items():
            if dot not in allowed and dot not in write.evicted and context.covers(*dot):
                raise Violation(
                    4,
                    write.key,
                    f"the response to {write} covers {format_dot(dot)} of {version.write}, "
                    "which its client has not seen",
                )

    def check_read(self, read: Read) -> None:
        """Check a successful get, and add it to the history."""
        history = self.history(read.key)
        if read.content:
            self._check_content(history, read)
        else:
            self._check_absence(read)
        if read.strict:
            self._check_freshness(history, read)
            self._check_monotonicity(history, read)
        history.reads.append(read)

    def _check_content(self, history: KeyHistory, read: Read) -> None:
        stored = decode_cached(read.content)
        for sibling in stored.siblings:
            version = self.sibling_version(history, sibling)
            if version is None or not version.durable:
                raise Violation(
                    19, read.key, f"{format_dot(sibling.dot)} was read but is not on any disk"
                )
        self.check_object(history, stored, "a get response", read.hidden)

    def _check_absence(self, read: Read) -> None:
        replicas = self.world.all_time_replicas(read.key)
        invalid_witnesses = [
            node
            for node in read.replied
            if node not in replicas or self.disks[node].has_held_since(read.key, read.started_s)
        ]
        if invalid_witnesses:
            raise Violation(
                10,
                read.key,
                f'"not found" relies on {invalid_witnesses}, which had the key or are not replicas',
            )

    def _check_freshness(self, history: KeyHistory, read: Read) -> None:
        known = history.accounted_for(sibling_dots_of(read.content) | read.hidden)
        quorums = self.quorums
        read_quorum = quorums.for_read(read.r, read.coordinator)
        for write in history.writes.values():
            precedes_read = write.outcome is PutState.ACKED and write.ended_s < read.started_s
            if not (precedes_read and write.strict):
                continue
            if not quorums.must_overlap(quorums.for_write(write.w, write.coordinator), read_quorum):
                continue
            if not known & write.dots:
                raise Violation(
                    10,
                    read.key,
                    f"{write} was acknowledged at {write.ended_s:.3f} with W={write.w}, but the "
                    f"read that began at {read.started_s:.3f} with R={read.r} missed it",
                )

    def _check_monotonicity(self, history: KeyHistory, read: Read) -> None:
        if not read.blocking:
            return
        reaped = history.reaped_closure
        accounted = history.accounted_for(sibling_dots_of(read.content) | read.hidden)
        read_quorum = self.quorums.for_read(read.r, read.coordinator)
        for earlier in history.reads:
            if not (earlier.blocking and earlier.strict and earlier.ended_s < read.started_s):
                continue
            if earlier.r >= 0 and len(self.destroyed) > self.quorums.n - earlier.r:
                continue  # All N - R + 1 replicas that the earlier read repaired may be lost.
            for dot in history.versions:
                if earlier.r >= 0 and read.r >= 0:
                    is_guaranteed = earlier.r <= read.r
                else:
                    earlier_quorum = self.quorums.for_read(earlier.r, earlier.coordinator)
                    is_guaranteed = earlier_quorum == read_quorum
                seen_then = is_guaranteed and earlier.context.covers(*dot)
                is_gone = dot in reaped or (dot.actor in history.pruned and dot in accounted)
                if seen_then and not read.context.covers(*dot) and not is_gone:
                    raise Violation(
                        11,
                        read.key,
                        f"{format_dot(dot)} was seen by the blocking read that ended at "
                        f"{earlier.ended_s:.3f} but not by the one at {read.started_s:.3f}",
                    )

    # ------------------------------------------------------------ Converged state

    def check_final_state(self, key: bytes, content: bytes) -> None:
        """Check the content that all primary replicas converged on against the key's history."""
        history, alive = self.history(key), sibling_dots_of(content)
        self._check_no_superseded_attempt(history, alive)
        for write in history.writes.values():
            is_acked = write.outcome is PutState.ACKED
            if is_acked and write.kind is PutKind.OVERWRITE and write.must_supersede & alive:
                raise Violation(
                    8, key, f"{write} did not supersede a version that all replicas held"
                )
            durable = [dot for dot in write.dots if history.versions[dot].durable]
            if durable and (write.outcome is PutState.REJECTED or write.reported_as_rejected):
                raise Violation(21, key, f"{write} is stored as {_format_dots(durable)}")
            if is_acked:
                self._check_superseded_writes_are_gone(history, write, alive)

    def _check_no_superseded_attempt(self, history: KeyHistory, alive: set[Dot]) -> None:
        """Check that a write superseded under one dot does not survive under another."""
        if history.has_data_loss:
            return
        superseded: set[Dot] = set()
        for dot in alive:
            version = history.versions[dot]
            superseded |= version.seen_superseded - version.overtaken - {dot}
        for dot in alive:
            version = history.versions[dot]
            for other in version.write.dots & superseded - alive:
                first = history.versions[other]
                if version.is_superseded_with(first) and not self._lost_to_the_cap(version, first):
                    raise Violation(
                        8,
                        history.key,
                        f"{format_dot(dot)} of {version.write} survives, "
                        f"but the write was superseded as {format_dot(other)}",
                    )

    def _lost_to_the_cap(self, retry: Version, first: Version) -> bool:
        """Return True in the documented case: the cap evicted the only link between two dots."""
        key = first.write.key
        return is_retry_of_evicted(retry, first) and not any(
            self.disks[name].has_request_id(key, first.dot) for name in self.world.replicas_of(key)
        )

    def _check_superseded_writes_are_gone(
        self, history: KeyHistory, write: Write, alive: set[Dot]
    ) -> None:
        """Check that no write that an acknowledged put superseded survives under any dot."""
        for other in history.writes.values():
            # A retried request may have been applied twice, under unrelated dots.
            may_be_duplicated = other.retried or other.outcome is PutState.UNKNOWN
            live_dots = alive & other.dots
            if live_dots and other is not write and not may_be_duplicated:
                if write.kind is PutKind.CONTEXT:
                    superseded = any(write.seen.covers(*dot) for dot in other.dots)
                else:
                    superseded = self._should_overwrite(history, write, other)
                if superseded:
                    raise Violation(
                        8,
                        history.key,
                        f"{_format_dots(live_dots)} of {other} survives, but {write} superseded it",
                    )

    def _should_overwrite(self, history: KeyHistory, write: Write, other: Write) -> bool:
        """Return True if every possible read quorum of the overwrite must have seen `other`."""
        quorums = self.quorums
        return (
            write.kind is PutKind.OVERWRITE
            and write.strict
            and not history.has_data_loss
            and other.outcome is PutState.ACKED
            and other.ended_s < write.started_s
            and quorums.must_overlap(
                quorums.for_overwrite(write.w, write.coordinator),
                quorums.for_write(other.w, other.coordinator),
            )
        )


def format_dot(dot: Dot) -> str:
    return f"{dot.actor}:{dot.counter}"


def _format_dots(dots: Iterable[Dot]) -> str:
    return ", ".join(sorted(format_dot(dot) for dot in dots))
