"""Checks of an explanation's text against the messages and records of the simulated nodes.

The checks read the printed lines. They use the coordinator's facts only to learn which attempt the
lines describe.
"""

import re
from typing import Any

from kvctl.client import GetResult
from kvctl.extensions.simulated_cluster.hosts import WALL_START_MS
from kvctl_node.causality.dvvset import StoredObject, ValueType, supersedes
from kvctl_node.errors import IndeterminateError, StoreError
from kvctl_node.protocol.client_messages import TRACED
from kvctl_node.protocol.peer_messages import (
    ReplicaGet,
    ReplicaGetReply,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaPutReport,
    ReplicaRefused,
    ReplicaSame,
    ReplicaState,
)
from kvctl_node.protocol.register_messages import (
    KeyAccept,
    KeyAccepted,
    KeyOutbid,
    KeyPrepare,
    KeyRead,
    KeyState,
)
from kvctl_node.protocol.trace_messages import ROUND_BITS, request_span_id
from tests.scenarios.explanations.explained_cluster import KEY, Explained, Turn

READS = (ReplicaGet, KeyRead, KeyPrepare)
WRITES = (ReplicaPut, KeyAccept)
RESPONSES = (ReplicaSame, ReplicaGetReply, KeyState)
ACKS = (ReplicaPutAck, ReplicaPutReport, KeyAccepted)
REJECTIONS = (ReplicaRefused, KeyOutbid)
_SILENCE = r"(?:before any|has received no|no) (response|acknowledgment)"
_SHORTFALL = (
    r"(at most )?(\d) of (?:[RW]=)?(\d) required replicas (\w+)( in the range's other replica set)?"
)


def values_of(stored: StoredObject) -> set[str]:
    return {
        sibling.value.decode()
        for sibling in stored.siblings
        if sibling.value is not None and sibling.type is ValueType.VALUE
    }


def names_in(text: str, pattern: str) -> set[str]:
    """Return the nodes that `text` lists right after `pattern`."""
    match = re.search(pattern + r" ((?:n\d(?:, | and )?)+)", text)
    return set(re.findall(r"n\d", match[1])) if match else set()


def is_authoritative(reply: Any) -> bool:
    return getattr(reply, "state", None) not in (
        ReplicaState.NOT_AUTHORITATIVE,
        ReplicaState.UNPROVEN,
    )


class Attempt:
    """What really happened in the attempt that an explanation describes."""

    def __init__(self, explained: Explained) -> None:
        facts = explained.evidence.facts
        assert facts is not None
        self.explained, self.coordinator = explained, facts.coordinator
        self.wall_ms = facts.wall_ms
        own = [
            turn
            for turn in explained.turns
            if turn.node == self.coordinator and turn.time_s >= facts.began_s
        ]
        # Several attempts begin at once when a paused node resumes. Their spans tell them apart.
        spans = {exchange.span for exchange in (*facts.reads.values(), *facts.writes.values())}
        sending = (
            (turn, message.id & ~ROUND_BITS)
            for turn in own
            for _, message in self._requests(turn)
            if request_span_id(self.coordinator, message.id) in spans
        )
        self.first, self.id = next(sending, (own[0], None))
        self.own_turns = own[next(index for index, turn in enumerate(own) if turn is self.first) :]
        end = max(
            index
            for index, turn in enumerate(self.own_turns)
            for reply in turn.responses
            if getattr(reply, "message", "") == facts.error
            and getattr(reply, "coordinator", "") in ("", self.coordinator)
        )
        self.in_time = self.own_turns[: end + 1]

    @staticmethod
    def _requests(turn: Turn) -> list[tuple[str, Any]]:
        return [
            (peer, message)
            for peer, message in turn.sent
            if isinstance(message, READS + WRITES) and message.id & TRACED
        ]

    def last_sent(self, node: str, kinds: tuple[type, ...]) -> Any:
        sent = [
            message
            for turn in self.own_turns
            for peer, message in turn.sent
            if peer == node and isinstance(message, kinds) and message.id & ~ROUND_BITS == self.id
        ]
        return sent[-1] if sent else None

    def replies(self, node: str, kinds: tuple[type, ...], *, in_time: bool = False) -> list[Any]:
        """Return the node's replies that were delivered to the coordinator, in any round."""
        return [
            message
            for turn in (self.in_time if in_time else self.own_turns)
            for peer, message in turn.received
            if peer == node and isinstance(message, kinds) and message.id & ~ROUND_BITS == self.id
        ]

    def last_replies(self, node: str, *, is_write: bool, in_time: bool = False) -> list[Any]:
        """Return the delivered replies to the last read or write that the node was sent."""
        request = self.last_sent(node, WRITES if is_write else READS)
        kinds = ACKS if is_write else RESPONSES
        if is_write or not isinstance(request, ReplicaGet):
            kinds += REJECTIONS
        replies = self.replies(node, kinds, in_time=in_time)
        return [reply for reply in replies if request is not None and reply.id == request.id]

    def handling(self, node: str, kinds: tuple[type, ...]) -> list[Turn]:
        """Return the turns in which a node handled the last request of those kinds."""
        if node == self.coordinator:
            return self.own_turns if kinds is WRITES else self.in_time
        request = self.last_sent(node, kinds)
        return [
            turn
            for turn in self.explained.turns
            if turn.node == node
            and request is not None
            and any(
                (peer, type(message), getattr(message, "id", 0))
                == (self.coordinator, type(request), request.id)
                for peer, message in turn.received
            )
        ]

    def records_read(self, node: str) -> list[StoredObject]:
        """Return the records that the node had when it handled the read."""
        turns = self.handling(node, READS)
        if node == self.coordinator and self.explained.evidence.facts.paxos_rounds is None:
            return [self.first.before]
        return [record for turn in turns for record in (turn.before, turn.after)]

    def has_acknowledged(self, node: str) -> bool:
        """Return whether the node sent an acknowledgment of the last write, delivered or not."""
        request = self.last_sent(node, WRITES)
        return any(
            peer == self.coordinator and isinstance(message, ACKS) and message.id == request.id
            for turn in self.handling(node, WRITES)
            for peer, message in turn.sent
        )


def check(explained: Explained, value: str | None) -> None:
    """Check every statement in an explanation. `value` is the unique value of a put."""
    outcome = explained.evidence.outcome
    _check_verdict(explained, value)
    if explained.evidence.facts is None:
        return
    attempt = Attempt(explained)
    contacted = {node for node in _all_nodes(explained) if attempt.last_sent(node, READS + WRITES)}
    assert contacted <= set(explained.rows)
    for node, (counted, text) in explained.rows.items():
        _check_counted(attempt, node, counted)
        _check_read(attempt, node, text)
        if node != attempt.coordinator:
            assert ("not contacted" in text or "not used" in text) == (node not in contacted)
            _check_replies(attempt, node, text)
            _check_write(attempt, node, text)
    if isinstance(outcome, StoreError):
        _check_error(attempt, explained.evidence.facts.error)
    elif isinstance(outcome, GetResult) and outcome.revision is None:
        _check_result(attempt, outcome)


def check_nothing_was_repaired(explained: Explained) -> None:
    """Check that a read sent no traced write to any replica, and reports no repair."""
    sent = [message for turn in explained.turns for _, message in turn.sent]
    assert not any(isinstance(message, ReplicaPut) and message.id & TRACED for message in sent)
    assert not any("repair" in text for _, text in explained.rows.values())


def _all_nodes(explained: Explained) -> set[str]:
    return {turn.node for turn in explained.turns} | set(explained.rows)


def _check_verdict(explained: Explained, value: str | None) -> None:
    outcome, prose = explained.evidence.outcome, explained.prose
    holders = {turn.node for turn in explained.turns if value in values_of(turn.after)}
    if "was not applied" in prose:
        assert not holders and not isinstance(outcome, IndeterminateError)
    if "outcome is unknown" in prose:
        assert isinstance(outcome, IndeterminateError)
    if "succeeded" in prose or "Paxos chose" in prose:
        assert not isinstance(outcome, StoreError)
    if value is not None:
        assert names_in(prose, "succeeded once") <= holders
        assert names_in(prose, "not confirmed, but") <= holders


def _check_counted(attempt: Attempt, node: str, counted: str) -> None:
    evidence = attempt.explained.evidence
    outcome = evidence.outcome
    if not isinstance(outcome, StoreError) and node in evidence.facts.primaries:
        listed = outcome.replied if isinstance(outcome, GetResult) else outcome.acked
        is_remote = any(group.dc for tally in evidence.facts.tallies for group in tally.groups)
        assert is_remote or (counted in ("yes", "R and W", "W only")) == (node in listed)
    if node == attempt.coordinator:
        return
    replies = attempt.replies(node, RESPONSES + ACKS, in_time=True)
    if counted != "no":
        assert replies
    if counted.startswith("R") or (counted == "yes" and evidence.operation == "read"):
        assert any(map(is_authoritative, replies))
    if "W" in counted:
        assert attempt.replies(node, ACKS, in_time=True)


def _check_replies(attempt: Attempt, node: str, text: str) -> None:
    for noun in re.findall(_SILENCE, text):
        assert not attempt.last_replies(node, is_write=noun == "acknowledgment")
    for noun in re.findall(r"its (\w+) came", text):
        is_write = noun == "acknowledgment"
        assert attempt.last_replies(node, is_write=is_write)
        assert not attempt.last_replies(node, is_write=is_write, in_time=True)
    responses = attempt.last_replies(node, is_write=False)
    assert bool(re.search(r"(^|; )returned", text)) == any(
        isinstance(reply, RESPONSES) for reply in responses[:1]
    )
    if "cannot count toward R" in text or "only a primary" in text:
        assert not all(map(is_authoritative, attempt.replies(node, RESPONSES + ACKS)))


def _check_read(attempt: Attempt, node: str, text: str) -> None:
    match = re.search(r"(?:^|; )returned ([^;]*)", text)
    if match is None or "more version" in match[1]:
        return
    shown = set(re.findall(r"'(\w+)'", match[1]))
    records = [record for record in attempt.records_read(node) if values_of(record) == shown]
    assert records
    assert any(not record.siblings for record in records) or match[1] != "no record"
    expired = set(re.findall(r"'(\w+)' \([^)]*expired", match[1]))
    assert expired == {
        sibling.value.decode()
        for sibling in records[0].siblings
        if sibling.type is ValueType.VALUE and 0 < (sibling.expires_ms or 0) <= attempt.wall_ms
    }
    result = attempt.explained.evidence.outcome
    if not isinstance(result, GetResult) or result.revision is not None or result.type != "value":
        return
    returned = {value.decode() for value in result.values if value is not None}
    if "is stale" in match[1]:
        assert not shown & returned
    elif "lacks" in match[1]:
        assert shown - expired <= returned or len(shown) > 1
    elif "misses" not in match[1] and match[1] != "no record":
        assert shown - expired == returned


def _check_write(attempt: Attempt, node: str, text: str) -> None:
    says_stored = bool(re.search("stored the|repaired", text))
    if says_stored:
        assert attempt.has_acknowledged(node)
    if any(isinstance(ack, ACKS) for ack in attempt.last_replies(node, is_write=True)[:1]):
        assert says_stored
    if "repaired before" in text:
        assert attempt.last_replies(node, is_write=True, in_time=True)
    if "rejected" in text:
        turns = attempt.handling(node, WRITES) + attempt.handling(node, READS)
        assert any(isinstance(message, REJECTIONS) for turn in turns for _, message in turn.sent)


def _check_result(attempt: Attempt, result: GetResult) -> None:
    """Check the outcome of a read against the records that the nodes had."""
    explained = attempt.explained
    prose, seen = explained.prose, result._decoded_object().context
    counted = [attempt.records_read(node)[0] for node in result.replied]
    read = [record for node in explained.rows for record in attempt.records_read(node)]
    siblings = [sibling for record in read for sibling in record.siblings]
    if "no record of the key on" in prose:
        assert not any(record.siblings for record in counted)
    if "was deleted" in prose:
        assert not result.found and any(sibling.value is None for sibling in siblings)
    if "has expired" in prose:
        assert not result.found and any(sibling.expires_ms for sibling in siblings)
    ahead = names_in(prose, "version that is stored on")
    for node in ahead:
        records = attempt.records_read(node)
        assert any(not supersedes(seen, item) for record in records for item in record.siblings)
    admitted = ahead | names_in(prose, "stored only on") | names_in(prose, "on fallback nodes?")
    for node in set(explained.evidence.facts.primaries) - {attempt.coordinator}:
        assert node in admitted or any(map(is_authoritative, attempt.replies(node, RESPONSES)))
    for node in explained.evidence.facts.primaries if result.found else _all_nodes(explained):
        before = next((turn.before for turn in explained.turns if turn.node == node), None)
        if before is not None and any(not supersedes(seen, item) for item in before.siblings):
            assert node in admitted or _is_replaced(attempt, node, before)


def _is_replaced(attempt: Attempt, node: str, record: StoredObject) -> bool:
    """Return whether the node's record changed before the node handled the read."""
    return any(other != record for other in attempt.records_read(node))


def _check_error(attempt: Attempt, message: str) -> None:
    """Check the names and numbers in a quorum error against the replies that came in time."""
    is_write = "write quorum" in message
    for node in names_in(message, "no response from"):
        assert not attempt.last_replies(node, is_write=False, in_time=True) or "linear" in message
    for node in names_in(message, "no (?:acknowledgment|report) from"):
        assert not attempt.last_replies(node, is_write=True, in_time=True)
    if re.search(r"no \w+ from", message):  # The coordinator must really have waited.
        node = min(names_in(message, r"no \w+ from"))
        request = attempt.last_sent(node, READS + WRITES)
        responded_ms = WALL_START_MS + attempt.in_time[-1].time_s * 1000
        assert request is None or responded_ms >= request.deadline_ms
    for node in names_in(message, "unavailable:") | names_in(message, "unreachable:"):
        assert attempt.explained.rows.get(node, ("no",))[0] in ("no", "R only", "W only")
    for node in names_in(message, "rebuilding or corrupt:") - {attempt.coordinator}:
        assert not all(map(is_authoritative, attempt.replies(node, RESPONSES + ACKS)))
    for listed in re.findall(r"n\d(?:, n\d)+", message):
        assert len(set(listed.split(", "))) == len(listed.split(", "))
    labels = ("yes", "R and W", "W only" if is_write else "R only")
    for at_most, count, needed, verb, in_second_set in re.findall(_SHORTFALL, message):
        assert int(count) < int(needed) or verb == "confirmed"
        if verb not in ("confirmed", "reachable"):
            rows = _rows_of_replica_set(attempt, is_second=bool(in_second_set))
            counted = sum(label in labels for label, _ in rows)
            assert counted <= int(count) if at_most else counted == int(count)


def _rows_of_replica_set(attempt: Attempt, *, is_second: bool) -> list[tuple[str, str]]:
    """Return the rows of the replica set that serves reads, or those of a move's second set."""
    topology, rows = attempt.first.topology, attempt.explained.rows
    partition = topology.ring.partition_of(KEY)
    if is_second:
        second = topology.new if topology.read_placement is topology.old else topology.old
        return [row for node, row in rows.items() if node in second.rows[partition]]
    reading = topology.read_placement.rows[partition]
    return [row for node, row in rows.items() if node in reading or "fallback node" in row[1]]
