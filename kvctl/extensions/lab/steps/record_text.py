"""Display text for records, client requests and replies.

    apples | pears                  siblings, which conflict
    7 (n1 +5, n2 +2)                a counter, with the subtotal of each node
    {eggs, milk}                    a set
    ann (ballot 3, revision 1)      a proposal for a linearizable key

A proposal's revision is shown only if it differs from the ballot, which means that a later round
proposed the same write again.
"""

from collections.abc import Iterable

from kvctl.analysis.keys.stored_records import format_subtotals, join_elements
from kvctl.client.outcome import failure_message
from kvctl.text.escaping import escape_unprintable
from kvctl.text.plural import pluralize
from kvctl_node.causality.crdt import elements_of, total_of
from kvctl_node.causality.dvvset import Sibling, StoredObject, ValueType, decode_object
from kvctl_node.causality.register import is_proposal, to_proposal
from kvctl_node.protocol.client_messages import (
    ClientConditionalPut,
    ClientGet,
    ClientPut,
    ClientReply,
    ClientUpdate,
    Failed,
    GetDone,
    PutDone,
    UpdateOperation,
)

NO_VALUE = "no value"
UPDATE_VERBS: dict[int, str] = {
    UpdateOperation.INCREMENT: "incr",
    UpdateOperation.ADD: "set add",
    UpdateOperation.REMOVE: "set rm",
}
"""The step that sends each kind of update."""


def format_bytes(data: bytes | None) -> str:
    """Format a key or value for display. None represents a tombstone."""
    return "deleted" if data is None else escape_unprintable(data.decode("utf-8", "replace"))


def join_names(names: Iterable[str]) -> str:
    """Join names in the form `n1, n2 and n3`."""
    *leading, last = [*names] or ["no node"]
    return f"{', '.join(leading)} and {last}" if leading else last


# ---------------------------------------------------------------- records


def format_version(stored: StoredObject, version: Sibling) -> str:
    """Format one of a record's versions. A counter or a set combines all siblings of its type."""
    if version.type is ValueType.COUNTER:
        return str(total_of(stored.siblings))
    if version.type is ValueType.SET:
        return _format_elements(sorted(elements_of(stored.siblings)))
    return format_bytes(version.value)


def _format_elements(elements: Iterable[bytes]) -> str:
    return format_bytes(join_elements(elements))


def version_texts(content: bytes) -> list[str]:
    """Return the display text of each version that a client would read from a record."""
    if not content:
        return []
    stored = decode_object(content)
    if not stored.siblings:  # The coordinator has hidden all of them.
        return ["expired"]
    return [format_version(stored, version) for version in stored.versions] or ["deleted"]


def format_versions(content: bytes) -> str:
    """Format the versions of an encoded record on one line, as a client sees them."""
    texts = version_texts(content)
    if len(texts) > 1 or any(mark in text for text in texts for mark in ",;|"):
        texts = [
            f"{text} ({version.type.label})"
            if version.type and len(texts) > 1
            else f"'{text}'"
            if " " in text and not version.type
            else text
            for text, version in zip(texts, decode_object(content).versions, strict=True)
        ]
    return " | ".join(texts) or NO_VALUE


def format_record(content: bytes) -> str:
    """Format an encoded record as a replica sees it, which includes ballots and subtotals."""
    return format_versions(content) + record_details(content)


def record_details(content: bytes) -> str:
    """Return a proposal's ballot or a counter's subtotals as ` (...)`, or "" for other records."""
    if not content:
        return ""
    stored = decode_object(content)
    if is_proposal(stored):
        proposal = to_proposal(stored)
        if proposal.revision == proposal.ballot:
            return f" (ballot {proposal.ballot})"
        return f" (ballot {proposal.ballot}, revision {proposal.revision})"
    if [version.type for version in stored.versions] != [ValueType.COUNTER]:
        return ""
    return f" ({format_subtotals(stored.siblings)})"


# ---------------------------------------------------------------- requests and replies


def describe_request(request: ClientPut | ClientGet) -> tuple[str, str]:
    """Return a request's verb and its argument, such as ("incr", "by 2"). The key is omitted."""
    if isinstance(request, ClientGet):
        return "get", ""
    if isinstance(request, ClientUpdate):
        is_increment = request.operation == UpdateOperation.INCREMENT
        argument = f"by {request.by}" if is_increment else _format_elements(request.elements)
        return UPDATE_VERBS[request.operation], argument
    words = [] if request.value is None else [format_bytes(request.value)]
    if isinstance(request, ClientConditionalPut):
        if request.if_revision is not None:
            words.append(
                f"if revision {request.if_revision}" if request.if_revision else "if absent"
            )
        if request.if_value is not None:
            words.append(f"if value {format_bytes(request.if_value)}")
    return "del" if request.value is None else "put", " ".join(words)


def format_reply(reply: ClientReply, request: ClientPut | ClientGet | None = None) -> str:
    """Describe a node's reply to a client. The result of an update needs its `request`."""
    match reply:
        case PutDone():
            facts = [*_write_results(reply, request), f"stored on {join_names(reply.acked)}"]
            facts += [f"{holder} stored a hint for {node}" for holder, node in reply.hinted.items()]
            return f"OK ({', '.join(facts)})"
        case GetDone():
            stored = decode_object(reply.content) if reply.content else None
            revision = ""
            if stored is not None and is_proposal(stored):
                revision = f"revision {to_proposal(stored).revision}, "
            source = f"read from {join_names(reply.replied)}"
            if reply.missing_primaries:
                source += "; possibly stale"
            return f"{format_versions(reply.content)} ({revision}{source})"
        case Failed():
            current = f"; current value: {format_versions(reply.current)}" if reply.current else ""
            message = failure_message(reply, writes=isinstance(request, ClientPut))
            return f"error ({escape_unprintable(message).rstrip('.')}{current})"
    return "OK"


def _write_results(reply: PutDone, request: ClientPut | ClientGet | None) -> list[str]:
    results = []
    if isinstance(request, ClientUpdate):
        number = int(reply.result)
        if request.operation == UpdateOperation.INCREMENT:
            results.append(f"total {number}")
        elif request.operation == UpdateOperation.ADD:
            results.append(f"added {pluralize(number, 'new element')}")
        else:
            results.append(f"removed {pluralize(number, 'element')}")
    return [*results, f"revision {reply.revision}"] if reply.revision else results
