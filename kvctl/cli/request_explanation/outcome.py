"""The outcome of a request, and what the replies that it received leave open."""

from collections.abc import Iterator

from kvctl.analysis.keys.typed_values import describe_whole, explain_parts
from kvctl.cli.request_explanation.evidence import Evidence, find_tally, replicas_in_move
from kvctl.cli.request_explanation.records import Standing, compare
from kvctl.cli.request_explanation.rows import has_stored
from kvctl.client import GetResult, PutResult
from kvctl.client.results import stored_object
from kvctl.text.dots import format_dot
from kvctl.text.node_names import join_with_and, sort_names, sorted_by_name
from kvctl.text.write_waits import fast_write_advice
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.causality.register import decode_proposal
from kvctl_node.errors import IndeterminateError, StoreError
from kvctl_node.protocol.request_facts import RequestFacts


def describe_outcome(evidence: Evidence) -> Iterator[str]:
    """Yield a sentence that states the outcome, and then any remarks on it."""
    outcome, facts = evidence.outcome, evidence.facts
    if isinstance(outcome, StoreError):
        yield from _describe_failure(evidence, outcome)
    elif isinstance(outcome, PutResult):
        yield from _describe_write(evidence, outcome)
    elif outcome.revision is not None:
        yield from _describe_linearizable_read(outcome, facts)
    else:
        yield from _describe_read(outcome, facts)
        if facts is not None:
            yield from describe_blind_spots(outcome, facts)


# ------------------------------------------------------------------ reads


def _describe_read(result: GetResult, facts: RequestFacts | None) -> Iterator[str]:
    dots = join_with_and([format_dot(version.dot) for version in result.siblings])
    if not result.found:
        yield _describe_absence(result, facts)
    elif len(result.siblings) > 1:
        count = len(result.siblings)
        yield f"The read returned {count} concurrent versions as siblings: {dots}."
    elif result.type == "value":
        yield f"The read returned version {dots}, the newest live one that reached it in time."
    else:
        yield f"The read returned {describe_whole(result.siblings[0])}."
    for version in result.siblings:
        if version.type != "value":
            yield f"The {version.type} has these parts:"
            yield from explain_parts(version)


def _describe_absence(result: GetResult, facts: RequestFacts | None) -> str:
    """Say whether a key that was not found has no record, was deleted or has expired."""
    # The result omits expired versions, but its causal context still covers them.
    visible = stored_object(result)
    if not (visible.siblings or visible.context.vector or visible.context.detached):
        return (
            f"The read found no record of the key on {join_with_and(sort_names(result.replied))}."
        )
    expired = f"passed its TTL, by {result.coordinator}'s estimate of the cluster time"
    if not visible.siblings:
        return f"The newest data that the read found has expired: it has {expired}."
    if facts is not None and len(decode_object(facts.content).siblings) > len(visible.siblings):
        return f"The read found a tombstone, and a concurrent version that has {expired}."
    return "The key was deleted: the newest version that the read found is a tombstone."


def describe_blind_spots(result: GetResult, facts: RequestFacts) -> Iterator[str]:
    """Name the nodes that have a version that the read missed, or could have one."""
    heard = {node: read for node, read in facts.reads.items() if read.reply == "done"}
    ahead = [
        node
        for node, read in sorted_by_name(heard)
        if compare(read.content or b"", facts.content) is Standing.MISSED
    ]
    if ahead:
        yield f"The result misses a version that is stored on {join_with_and(ahead)}."
    unheard = [
        node
        for node in sort_names(facts.primaries)
        if node not in heard or not heard[node].is_authoritative
    ]
    fallbacks = []
    if facts.unreachable or not result.found:
        for node in sort_names(set(facts.others) - heard.keys()):
            if node in replicas_in_move(facts) or node in facts.transitional:
                unheard.append(node)
            else:
                fallbacks.append(node)
    places = [f"on {join_with_and(unheard)}"] if unheard else []
    if fallbacks:
        noun = "fallback node" if len(fallbacks) == 1 else "fallback nodes"
        places.append(f"on {noun} {join_with_and(fallbacks)}")
    if places:
        yield f"The read would miss a write stored only {' or '.join(places)}."


def _describe_linearizable_read(result: GetResult, facts: RequestFacts | None) -> Iterator[str]:
    explanation = result.explanation or {}
    rounds, ballot = explanation["rounds"], explanation["ballot"]
    if result.found:
        yield f"The read returned revision {result.revision}."
    elif not ballot:
        yield "A majority has no record of the key, so its revision is 0."
    elif facts is not None and _found_expired_proposal(facts):
        yield "The key has expired, so its revision is 0."
    else:
        yield (
            "The key has no value, so its revision is 0. kvctl cannot tell whether it was deleted, "
            "has expired or was never written."
        )
    if len(rounds) == 1:
        agreement = f"voted for ballot {ballot}" if ballot else "no record"
        yield f"One round was enough, because the replicas that counted had {agreement}."
    else:
        yield (
            f"The first round did not prove agreement on an unexpired record, so the read took "
            f"{len(rounds)} rounds ({', '.join(rounds)}) to settle on ballot {ballot}."
        )


def _found_expired_proposal(facts: RequestFacts) -> bool:
    """Return whether this read found the expired value. Later reads find only a tombstone."""
    proposals = [decode_proposal(read.content or b"") for read in facts.reads.values()]
    return max(proposals, key=lambda proposal: proposal.ballot).has_expired(facts.wall_ms)


# ------------------------------------------------------------------ writes


def _describe_write(evidence: Evidence, result: PutResult) -> Iterator[str]:
    facts, operation = evidence.facts, evidence.operation
    # An acknowledgment from another data center can arrive in time and yet not count.
    writes = None if facts is None else find_tally(facts, "write")
    nodes = join_with_and(sort_names(result.acked if writes is None else writes.counted))
    if result.revision:
        yield f"Paxos chose the {operation} as revision {result.revision}."
        return
    version = "it"
    if facts is not None and facts.dot is not None:
        noun = "tombstone" if operation == "delete" else "version"
        version = f"{noun} {format_dot(facts.dot)}"
    yield f"The {operation} succeeded once {nodes} had stored {version}."
    reads = None if facts is None else find_tally(facts, "read")
    if facts is None or reads is None:
        return
    if facts.rounds > 1:
        yield (
            f"It took {facts.rounds} rounds, because a replica had a version that the first did "
            "not replace. The rows describe the last round."
        )
    if not reads.is_reached:
        yield (
            "Sloppy mode let it proceed without a read quorum, so it may have missed versions "
            "that only other nodes have."
        )
    yield from _advise_fast_write(evidence, facts)


def _advise_fast_write(evidence: Evidence, facts: RequestFacts) -> Iterator[str]:
    """Suggest how to make a plain put faster, if it had to wait for R replicas and R > W."""
    reads, writes = find_tally(facts, "read"), find_tally(facts, "write")
    is_plain_put = evidence.operation == "write" and facts.is_overwrite
    if not is_plain_put or reads is None or writes is None:
        return
    r, w = reads.groups[0].needed, writes.groups[0].needed
    if r > w:
        yield f"A plain put needs R={r} reports to learn which versions it replaces."
        yield f"hint: {fast_write_advice(w)}"


# ------------------------------------------------------------------ failures


def _describe_failure(evidence: Evidence, error: StoreError) -> Iterator[str]:
    facts, operation = evidence.facts, evidence.operation
    if facts is not None and not facts.error:
        yield (
            f"{facts.coordinator} completed the {operation}, but the client did not get that "
            "response in time."
        )
    elif operation == "read":
        yield "The read failed, so it does not show whether the key has a value."
    elif not isinstance(error, IndeterminateError):
        yield f"The {operation} was not applied."
    elif holders := _find_holders(evidence):
        yield (
            f"The outcome is unknown: the {operation} was not confirmed, but "
            f"{join_with_and(holders)} stored it. It is not rolled back, so reads may see it."
        )
    else:
        yield f"The outcome is unknown: the {operation} may have been stored, or may still be."


def _find_holders(evidence: Evidence) -> list[str]:
    """Return the nodes that are known to have stored a write, in any attempt.

    A Paxos proposal may carry an earlier value rather than the write, so it proves nothing.
    """
    holders: set[str] = set()
    for attempt in evidence.attempts:
        if attempt.paxos_rounds is not None:
            continue
        for node, write in attempt.writes.items():
            if has_stored(evidence, write):
                holders.add(node)
    return sort_names(holders)
