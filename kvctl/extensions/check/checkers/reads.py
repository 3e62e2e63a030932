"""Checkers for individual reads, the final state and client sessions.

These guarantees apply to every read:

* `refusals`: a read never returns a value that was rejected or never written.
* `recency`: a read reflects every write that was acknowledged before the read began. Overlapping
  strict quorums (R + W > N) guarantee this. It is weaker than linearizability: while a write is in
  flight, one read may return it and the next may not.
* `siblings`: a read never returns a value twice, or next to a value that superseded it. A dropped
  concurrent value counts as a lost write; see `durability`.
"""

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator

from kvctl.extensions.check.checkers.supersession import Subhistory
from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.check.history.history import History
from kvctl.extensions.check.history.operation import (
    Operation,
    Outcome,
    describe_key_and_time,
    format_value,
    parse_fault_note,
)
from kvctl.extensions.check.verdict import Finding

_NOUNS = {"add": "addition", "remove": "removal", "cas": "compare-and-set"}
"""Operations whose name is not a noun."""


def check_rejections(subhistories: Iterable[Subhistory]) -> Finding:
    """Find reads of a value that was rejected, never written, or not written until later."""
    finding = Finding(Guarantee.REFUSALS)
    for subhistory, read in _every_read(subhistories, finding):
        for element in subhistory.model.elements(read):
            if element is None:
                continue
            rejected, written = subhistory.rejected.get(element), subhistory.by_element.get(element)
            if rejected is not None:
                message = (
                    f"{_describe_read(read, element)} although "
                    f"{_describe_operation(rejected)} was rejected."
                )
                finding.add(subhistory.key, message, rejected, read)
            elif written is None:
                finding.add(
                    subhistory.key,
                    f"{_describe_read(read, element)}, which was never written.",
                    read,
                )
            elif read.precedes(written.operation):
                message = f"{_describe_read(read, element)} before that value was written."
                finding.add(subhistory.key, message, read, written.operation)
    return finding


def check_recency(subhistories: Iterable[Subhistory]) -> Finding:
    """Find stale reads, which miss a change that was acknowledged before they began."""
    finding = Finding(Guarantee.RECENCY)
    for subhistory, read in _every_read(subhistories, finding):
        missed = next(subhistory.missing_changes(read), None)
        if missed is not None:
            message = (
                f"{_describe_read(read)} after {_describe_operation(missed.operation)} "
                "was acknowledged."
            )
            finding.add(subhistory.key, message, missed.operation, read)
    return finding


def check_siblings(subhistories: Iterable[Subhistory]) -> Finding:
    """Find reads that return a superseded sibling or the same sibling twice."""
    finding = Finding(Guarantee.SIBLINGS)
    for subhistory, read in _every_read(subhistories, finding):
        counts = Counter(subhistory.model.elements(read))
        for element, count in counts.items():
            if count > 1 and element is not None:
                message = f"{_describe_read(read, element)} as {count} duplicate siblings."
                finding.add(subhistory.key, message, read)
            change = subhistory.by_element.get(element)
            if change is not None:
                for superseded in subhistory.superseded_by(change) & counts.keys():
                    message = (
                        f"{_describe_read(read, superseded)} as a sibling of {element}, "
                        "which superseded it."
                    )
                    finding.add(subhistory.key, message, change.operation, read)
    return finding


def _every_read(
    subhistories: Iterable[Subhistory], finding: Finding
) -> Iterator[tuple[Subhistory, Operation]]:
    """Yield the successful reads of all keys, and count each as checked in `finding`."""
    for subhistory in subhistories:
        for read in subhistory.reads:
            finding.looked_at += 1
            yield subhistory, read


def _describe_read(read: Operation, element: object = None) -> str:
    """Describe a read in a clause such as `process 3 read 2.1`.

    The clause names `element` if it is given, and otherwise the read's full result.
    """
    return f"process {read.process} read {read.shown if element is None else element}"


# ------------------------------------------------------------------ final state
#
# These guarantees apply after all faults have ended and the replicas have converged:
#
# * `durability`: every acknowledged write is present or superseded.
# * `deletes`: a value that an acknowledged change superseded does not reappear.
# * `convergence`: all replicas become equal in bounded time. A run waits for convergence and
#   records a nemesis line `settle` with a value such as `{"settled": true, "seconds": 1.4}`. It
#   then reads every key from each replica separately. Outside interference with the run makes the
#   check inconclusive.


def check_durability(subhistories: Iterable[Subhistory]) -> Finding:
    """Find acknowledged changes that a final read does not account for."""
    finding = Finding(Guarantee.DURABILITY)
    for subhistory in subhistories:
        reported: set[int] = set()
        for read in subhistory.final_reads if subhistory.has_acknowledged_change else ():
            finding.looked_at += 1
            for change in subhistory.missing_changes(read):
                lost = change.operation
                if lost.invoked not in reported:
                    reported.add(lost.invoked)
                    message = (
                        f"{_describe_operation(lost)}{describe_key_and_time(lost)} was "
                        f"acknowledged and then lost; the final read returned {read.shown}."
                    )
                    finding.add(subhistory.key, message, lost, read)
    return finding


def check_deletes(subhistories: Iterable[Subhistory]) -> Finding:
    """Find deleted or overwritten values that reappear in a final read."""
    finding = Finding(Guarantee.DELETES)
    for subhistory in subhistories:
        final_reads = subhistory.final_reads
        if not final_reads:
            continue
        read_by_element = {
            element: read for read in final_reads for element in subhistory.model.elements(read)
        }
        finding.looked_at += len(final_reads)
        for change in subhistory.changes:
            if change.operation.outcome is not Outcome.OK or not change.supersedes:
                continue
            for element in subhistory.superseded_by(change) & read_by_element.keys():
                written = subhistory.by_element.get(element)
                message = (
                    f"the value {element} reappeared after {_describe_operation(change.operation)} "
                    "superseded it."
                )
                writes = [] if written is None else [written.operation]
                finding.add(
                    subhistory.key, message, *writes, change.operation, read_by_element[element]
                )
    return finding


SETTLE = "settle"


def check_convergence(history: History, subhistories: Iterable[Subhistory]) -> Finding:
    """Report a store that did not converge in time, and keys whose final reads differ."""
    finding = Finding(Guarantee.CONVERGENCE)
    for line in history.lines:
        note = parse_fault_note(line) if line.f == SETTLE else None
        reason = (line.error or "the replicas still differ").rstrip(".")
        if note is not None and note.disturbed:
            finding.gave_up = reason
        elif note is not None:
            finding.looked_at += 1
            if not note.settled:
                message = f"the store had not converged {note.seconds:g} s after the last fault"
                finding.add(None, f"{message} ({reason}).")
    for subhistory in subhistories:
        final_reads = subhistory.final_reads
        finding.looked_at += len(final_reads)
        for read in final_reads[1:]:
            first, other = (
                subhistory.model.elements(final_reads[0]),
                subhistory.model.elements(read),
            )
            if set(first) != set(other):
                message = (
                    f"the final reads disagree; {final_reads[0].node or 'one'} returned "
                    f"{format_value(first)}, "
                    f"but {read.node or 'another'} returned {format_value(other)}."
                )
                finding.add(subhistory.key, message, final_reads[0], read)
    return finding


# ------------------------------------------------------------------ session guarantees
#
# Source: Terry et al., "Session Guarantees for Weakly Consistent Replicated Data", PDIS 1994. Each
# process is a session, and each key is checked separately:
#
# * Read your writes: a read accounts for every acknowledged write of its own process.
# * Monotonic reads: a read accounts for all earlier reads of its process, and a value that has
#   disappeared does not reappear.
# * Writes follow reads: a read that returns a write accounts for what the writer had read.


def check_sessions(subhistories: Iterable[Subhistory]) -> list[Finding]:
    """Return the findings for read your writes, monotonic reads and writes follow reads."""
    own_writes = Finding(Guarantee.READ_YOUR_WRITES)
    monotonic = Finding(Guarantee.MONOTONIC_READS)
    follows_reads = Finding(Guarantee.WRITES_FOLLOW_READS)
    for subhistory in subhistories:
        last_read: dict[int | str, Operation] = {}
        disappeared: defaultdict[int | str, set[Hashable]] = defaultdict(set)
        """For each process, the elements that an earlier read returned and the latest did not."""
        read_before: dict[Hashable, Operation] = {}
        """For each element, its writer's last read before the write."""
        for op in subhistory.operations:
            previous = last_read.get(op.process)
            if not subhistory.model.is_read(op):
                if previous is not None:
                    read_before[subhistory.model.change(op).element] = previous
                continue
            last_read[op.process] = op
            own_writes.looked_at += 1
            missed = (change.operation for change in subhistory.missing_changes(op))
            own = next((write for write in missed if write.process == op.process), None)
            if own is not None:
                message = (
                    f"{_describe_read(op)} after its own {_describe_action(own)} was acknowledged."
                )
                own_writes.add(subhistory.key, message, own, op)
            follows_reads.looked_at += 1
            _check_writes_follow_reads(follows_reads, subhistory, op, read_before)
            if previous is not None:
                monotonic.looked_at += 1
                _check_monotonic(monotonic, subhistory, previous, op, disappeared[op.process])
    return [own_writes, monotonic, follows_reads]


def _check_writes_follow_reads(
    finding: Finding,
    subhistory: Subhistory,
    read: Operation,
    read_before: dict[Hashable, Operation],
) -> None:
    for element in subhistory.model.elements(read):
        writer_read = None if element is None else read_before.get(element)
        missing = None if writer_read is None else _find_unaccounted(subhistory, read, writer_read)
        if writer_read is not None and missing is not None:
            message = (
                f"{_describe_read(read)} but not {format_value(missing)}, which the writer of "
                f"{element} had "
                "already read."
            )
            finding.add(
                subhistory.key, message, writer_read, subhistory.by_element[element].operation, read
            )
            return


def _check_monotonic(
    finding: Finding,
    subhistory: Subhistory,
    previous: Operation,
    read: Operation,
    disappeared: set[Hashable],
) -> None:
    """Compare two consecutive reads of a process.

    `disappeared` holds the elements that the process once read but has stopped seeing. This
    function updates it.
    """
    elements = subhistory.model.elements(read)
    missing = _find_unaccounted(subhistory, read, previous)
    if disappeared.intersection(elements) and not subhistory.model.allows_resurrection:
        message = (
            f"{_describe_read(read)}, which includes a value that had disappeared in an "
            "earlier read."
        )
        finding.add(subhistory.key, message, previous, read)
    elif missing is not None:
        message = f"{_describe_read(read)} after it had already read {format_value(missing)}."
        finding.add(subhistory.key, message, previous, read)
    disappeared.update(subhistory.model.elements(previous))
    disappeared.difference_update(elements, {None})


def _find_unaccounted(subhistory: Subhistory, read: Operation, previous: Operation) -> Hashable:
    """Return an element of the `previous` read that `read` does not account for, or None."""
    elements = set(subhistory.model.elements(read))
    absent = [element for element in subhistory.model.elements(previous) if element not in elements]
    if not absent:
        return None
    coverage = subhistory.coverage(read)
    for element in absent:
        change = subhistory.by_element.get(element)
        if change is not None and not coverage.covers(change):
            return element
    return None


def _describe_action(operation: Operation) -> str:
    """Return the operation as a noun phrase, such as `write of 3.7`."""
    f = operation.f
    return f if f == "delete" else f"{_NOUNS.get(f, f)} of {operation.shown}"


def _describe_operation(operation: Operation) -> str:
    """Return the operation and its process, such as `the write of 3.7 by process 3`."""
    return f"the {_describe_action(operation)} by process {operation.process}"
