"""From a history, a model and a list of guarantees to a verdict."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from kvctl.check.checkers.counter import check_totals
from kvctl.check.checkers.linearizability import STATES_MAX, Budget, check_linearizability
from kvctl.check.checkers.reads import (
    check_convergence,
    check_deletes,
    check_durability,
    check_recency,
    check_refusals,
    check_sessions,
    check_siblings,
)
from kvctl.check.checkers.serializability import check_serializability
from kvctl.check.checkers.supersession import KeyAccount
from kvctl.check.guarantees import Guarantee
from kvctl.check.history.history import History
from kvctl.check.history.validation import HistoryError, Problem
from kvctl.check.models import MODELS
from kvctl.check.verdict import Finding, Verdict, conclude
from kvctl_node.errors import InvalidRequestError


def check(
    history: History,
    workload: str,
    *,
    promised: Collection[str] | str | None = None,
    states_max: int = STATES_MAX,
) -> Verdict:
    """Run all checkers that fit the workload, and judge by the promised guarantees.

    `workload`: a name of `MODELS`; `promised`: names of `Guarantee`, by default linearizability and
    all else that the history can show; `states_max`: limits the search for linearizability. Raises
    `InvalidRequestError` on an unknown name, and `HistoryError` if an operation does not fit the
    workload.
    """
    model = MODELS.get(workload)
    if model is None:
        raise InvalidRequestError(
            f"unknown workload {workload!r}", hint=f"choose one of: {', '.join(MODELS)}"
        )
    names = (promised,) if isinstance(promised, str) else promised or ()
    demanded = frozenset(guarantee_named(name) for name in names)
    if misfits := [(one, why) for one in history.operations if (why := model.misfit(one))]:
        numbers = dict(zip((one.index for one in history.lines), history.line_numbers, strict=True))
        raise HistoryError.from_problems(
            (Problem(numbers[one.invoked], f"invalid {one.f}", why) for one, why in misfits),
            hint=f"specify the workload that produced the history: {', '.join(MODELS)}",
        )
    accounts = [KeyAccount(model, key, found) for key, found in history.by_key.items()]
    by_value = _by_elements(accounts) if model.has_elements else check_totals(accounts)
    findings = [
        *(_less_the_unread(finding, accounts) for finding in by_value),
        check_convergence(history, accounts),
        check_linearizability(accounts, Budget(states_max)),
    ]
    if any(one.transaction is not None for one in history.operations):
        findings.append(check_serializability(history, accounts))
    if promised is None:
        shown = {finding.guarantee for finding in findings if finding.looked_at}
        return conclude(history, findings, frozenset({Guarantee.LINEARIZABILITY, *shown}))
    applicable = {finding.guarantee for finding in findings}
    return conclude(history, findings, demanded & applicable)


def guarantee_named(name: str) -> Guarantee:
    """Raises `InvalidRequestError` if there is none."""
    try:
        return Guarantee(name)
    except ValueError as error:
        raise InvalidRequestError(
            f"unknown guarantee {name!r}", hint=f"choose from: {', '.join(Guarantee)}"
        ) from error


def _less_the_unread(finding: Finding, accounts: Sequence[KeyAccount]) -> Finding:
    """A guarantee about the final state is undecided if all final reads of a key failed."""
    if finding.guarantee not in (Guarantee.DURABILITY, Guarantee.DELETES) or not finding.looked_at:
        return finding
    unread = [account.key for account in accounts if account.was_left_unread]
    if unread:
        finding.gave_up = f"no final read of key {unread[0]} succeeded"
    return finding


def _by_elements(accounts: Sequence[KeyAccount]) -> list[Finding]:
    """The findings that need distinct values: each was written only once."""
    findings = [
        check_durability(accounts),
        check_refusals(accounts),
        check_deletes(accounts),
        check_recency(accounts),
        *check_sessions(accounts),
        check_siblings(accounts),
    ]
    if accounts and accounts[0].model.may_return:
        findings = [one for one in findings if one.guarantee is not Guarantee.DELETES]
    repeated = [account for account in accounts if account.repeated is not None]
    if not repeated:
        return findings
    why = f"the value {repeated[0].repeated} was written twice to key {repeated[0].key}"
    return [Finding(finding.guarantee, 0, gave_up=why) for finding in findings]
