"""Guarantees for every single read, at any time.

* `refusals`: a refused or never written value is never read.
* `recency`: a read returns what was acknowledged before it began, or something later. Strict
  quorums that overlap (R + W > N) guarantee it. It is weaker than linearizability: while a write is
  under way, one read may return it and the next one may not.
* `siblings`: no value stands beside one whose writer had seen it, and none stands twice. A
  concurrent value that was dropped is a lost write: see `durability`.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator

from kvctl.check.checkers.supersession import KeyAccount
from kvctl.check.guarantees import Guarantee
from kvctl.check.history.history import History
from kvctl.check.history.operation import Operation, Outcome, fault_note, text_of
from kvctl.check.verdict import Finding

_NOUNS = {"add": "addition", "remove": "removal", "cas": "compare-and-set"}
"""Operations whose name is not a noun."""


def check_refusals(accounts: Iterable[KeyAccount]) -> Finding:
    """Refused and read, or read and never written."""
    finding = Finding(Guarantee.REFUSALS)
    for account, read in _every_read(accounts, finding):
        for name in account.model.shown(read):
            if name is None:
                continue
            refused, written = account.refused.get(name), account.by_name.get(name)
            if refused is not None:
                what = f"{_told(read, name)} although {_described(refused)} was rejected."
                finding.add(account.key, what, refused, read)
            elif written is None:
                finding.add(account.key, f"{_told(read, name)}, which was never written.", read)
            elif read.precedes(written.operation):
                what = f"{_told(read, name)} before that value was written."
                finding.add(account.key, what, read, written.operation)
    return finding


def check_recency(accounts: Iterable[KeyAccount]) -> Finding:
    """Reads that lack something acknowledged before they began."""
    finding = Finding(Guarantee.RECENCY)
    for account, read in _every_read(accounts, finding):
        missed = next(account.missing(read), None)
        if missed is not None:
            what = f"{_told(read)} after {_described(missed.operation)} was acknowledged."
            finding.add(account.key, what, missed.operation, read)
    return finding


def check_siblings(accounts: Iterable[KeyAccount]) -> Finding:
    """Reads that show a superseded value, or one write twice."""
    finding = Finding(Guarantee.SIBLINGS)
    for account, read in _every_read(accounts, finding):
        shown = Counter(account.model.shown(read))
        for name, times in shown.items():
            if times > 1 and name is not None:
                what = f"{_told(read, name)} as {times} duplicate siblings."
                finding.add(account.key, what, read)
            change = account.by_name.get(name)
            if change is not None:
                for ended in account.surely_ended(change) & shown.keys():
                    what = f"{_told(read, ended)} as a sibling of {name}, which superseded it."
                    finding.add(account.key, what, change.operation, read)
    return finding


def _every_read(
    accounts: Iterable[KeyAccount], finding: Finding
) -> Iterator[tuple[KeyAccount, Operation]]:
    """The reads of all keys. Each is counted as looked at."""
    for account in accounts:
        for read in account.reads:
            finding.looked_at += 1
            yield account, read


def _told(read: Operation, what: object = None) -> str:
    """The beginning of a sentence."""
    return f"process {read.process} read {read.shown if what is None else what}"


# ------------------------------------------------------------------ durability
# Guarantees for the time after all faults, when the replicas have converged.
#
# * `durability`: an acknowledged write is there, unless it was superseded.
# * `deletes`: a value that an acknowledged change superseded does not come back.
# * `convergence`: all replicas become equal in bounded time. A run ends with a wait for that. The
#   nemesis records it as `settle` with the value `{"settled": true, "seconds": 1.4}`. Then every
#   key is read from each replica alone. A run that something else disturbed is undecided.


def check_durability(accounts: Iterable[KeyAccount]) -> Finding:
    """Acknowledged and lost."""
    finding = Finding(Guarantee.DURABILITY)
    for account in accounts:
        told: set[int] = set()
        for read in account.final_reads if account.was_changed else ():
            finding.looked_at += 1
            for change in account.missing(read):
                lost = change.operation
                if lost.invoked not in told:
                    told.add(lost.invoked)
                    what = (
                        f"{_described(lost)} was acknowledged and then lost; the final read "
                        f"returned {read.shown}."
                    )
                    finding.add(account.key, what, lost, read)
    return finding


def check_deletes(accounts: Iterable[KeyAccount]) -> Finding:
    """Deleted or superseded, and back."""
    finding = Finding(Guarantee.DELETES)
    for account in accounts:
        finals = account.final_reads
        if not finals:
            continue
        shown = {name: read for read in finals for name in account.model.shown(read)}
        finding.looked_at += len(finals)
        for change in account.changes:
            if change.operation.outcome is not Outcome.OK or not change.ends:
                continue
            for name in account.surely_ended(change) & shown.keys():
                written = account.by_name.get(name)
                what = (
                    f"the value {name} reappeared after {_described(change.operation)} "
                    "superseded it."
                )
                about = [] if written is None else [written.operation]
                finding.add(account.key, what, *about, change.operation, shown[name])
    return finding


SETTLE = "settle"


def check_convergence(history: History, accounts: Iterable[KeyAccount]) -> Finding:
    """Replicas that did not settle, or still differ."""
    finding = Finding(Guarantee.CONVERGENCE)
    for line in history.lines:
        note = fault_note(line) if line.f == SETTLE else None
        why = (line.error or "the replicas still differ").rstrip(".")
        if note is not None and note.disturbed:
            finding.gave_up = why
        elif note is not None:
            finding.looked_at += 1
            if not note.settled:
                what = f"the store had not converged {note.seconds:g} s after the last fault"
                finding.add(None, f"{what} ({why}).")
    for account in accounts:
        finals = account.final_reads
        finding.looked_at += len(finals)
        for read in finals[1:]:
            one, other = account.model.shown(finals[0]), account.model.shown(read)
            if set(one) != set(other):
                what = (
                    f"the final reads disagree; {finals[0].node or 'one'} returned {text_of(one)}, "
                    f"but {read.node or 'another'} returned {text_of(other)}."
                )
                finding.add(account.key, what, finals[0], read)
    return finding


# ------------------------------------------------------------------ sessions
# Session guarantees: what one client can rely on, whatever other clients see.
#
# Source: Terry et al., "Session Guarantees for Weakly Consistent Replicated Data", PDIS 1994. Each
# process is a session. The guarantees are judged for each key:
#
# * read your writes: a read accounts for every acknowledged write of its own process;
# * monotonic reads: a read accounts for all earlier reads of its process, and no value that was
#   gone comes back;
# * writes follow reads: a read that shows a write accounts for what its writer had read before.


def check_sessions(accounts: Iterable[KeyAccount]) -> list[Finding]:
    """The three findings, in the order above."""
    own_writes = Finding(Guarantee.READ_YOUR_WRITES)
    monotonic = Finding(Guarantee.MONOTONIC_READS)
    following = Finding(Guarantee.WRITES_FOLLOW_READS)
    for account in accounts:
        last_read: dict[int | str, Operation] = {}
        gone: defaultdict[int | str, set[Hashable]] = defaultdict(set)
        """Process → what an earlier read showed, and the last one did not."""
        read_before: dict[Hashable, Operation] = {}
        """Element → what its writer had read last."""
        for one in account.operations:
            before = last_read.get(one.process)
            if not account.model.is_read(one):
                if before is not None:
                    read_before[account.model.change(one).name] = before
                continue
            last_read[one.process] = one
            own_writes.looked_at += 1
            missed = (change.operation for change in account.missing(one))
            own = next((write for write in missed if write.process == one.process), None)
            if own is not None:
                what = f"{_told(one)} after its own {_action(own)} was acknowledged."
                own_writes.add(account.key, what, own, one)
            following.looked_at += 1
            _check_following(following, account, one, read_before)
            if before is not None:
                monotonic.looked_at += 1
                _check_order(monotonic, account, before, one, gone[one.process])
    return [own_writes, monotonic, following]


def _check_following(
    finding: Finding, account: KeyAccount, read: Operation, read_before: dict[Hashable, Operation]
) -> None:
    for name in account.model.shown(read):
        before = None if name is None else read_before.get(name)
        missing = None if before is None else _unaccounted(account, read, before)
        if before is not None and missing is not None:
            what = (
                f"{_told(read)} but not {text_of(missing)}, which the writer of {name} had "
                "already read."
            )
            finding.add(account.key, what, before, account.by_name[name].operation, read)
            return


def _check_order(
    finding: Finding, account: KeyAccount, before: Operation, read: Operation, gone: set[Hashable]
) -> None:
    """`gone`: what the process had seen, and not any more; it is brought up to date."""
    shown = account.model.shown(read)
    missing = _unaccounted(account, read, before)
    if gone.intersection(shown) and not account.model.may_return:
        what = f"{_told(read)}, which includes a value that had disappeared in an earlier read."
        finding.add(account.key, what, before, read)
    elif missing is not None:
        what = f"{_told(read)} after it had already read {text_of(missing)}."
        finding.add(account.key, what, before, read)
    gone.update(account.model.shown(before))
    gone.difference_update(shown, {None})


def _unaccounted(account: KeyAccount, read: Operation, before: Operation) -> Hashable:
    """An element of an earlier read that a read does not account for; None if there is none."""
    shown = set(account.model.shown(read))
    names = [name for name in account.model.shown(before) if name not in shown]
    if not names:
        return None
    accounted = account.accounted(read)
    for name in names:
        change = account.by_name.get(name)
        if change is not None and not accounted.covers(change):
            return name
    return None


def _action(operation: Operation) -> str:
    """Return the operation as a noun phrase, such as `write of 3.7`."""
    f = operation.f
    return f if f == "delete" else f"{_NOUNS.get(f, f)} of {operation.shown}"


def _described(operation: Operation) -> str:
    """Return the operation and its process, such as `the write of 3.7 by process 3`."""
    return f"the {_action(operation)} by process {operation.process}"
