"""The `check` function, which runs the checkers on a history and returns a verdict."""

from collections.abc import Collection, Sequence

from kvctl.extensions.check.checkers.counter import check_counters
from kvctl.extensions.check.checkers.linearizability import (
    STATES_MAX,
    SearchBudget,
    check_linearizability,
)
from kvctl.extensions.check.checkers.reads import (
    check_convergence,
    check_deletes,
    check_durability,
    check_recency,
    check_rejections,
    check_sessions,
    check_siblings,
)
from kvctl.extensions.check.checkers.serializability import check_serializability
from kvctl.extensions.check.checkers.supersession import Subhistory
from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.check.history.history import History
from kvctl.extensions.check.history.validation import HistoryError, Problem
from kvctl.extensions.check.models import MODELS
from kvctl.extensions.check.verdict import Finding, Verdict, build_verdict
from kvctl_node.errors import InvalidRequestError


def check(
    history: History,
    workload: str,
    *,
    promised: Collection[str] | str | None = None,
    states_max: int = STATES_MAX,
) -> Verdict:
    """Check a history against consistency guarantees.

    Every checker that applies to the workload runs, but only the required guarantees determine the
    result. A violation is reported in the verdict, not raised.

    Args:
        workload: The data model of the operations: `register`, `set`, `cart`, `crdt-set`,
            `counter` or `append`.
        promised: The required guarantees, as one name or a collection of names (see `Guarantee`).
            The default is linearizability and every other guarantee that the history exercises.
            A guarantee that has no checker for this workload or history is listed in
            `Verdict.unchecked`, and makes the result `unknown` unless another one was violated.
        states_max: The maximum number of states that the linearizability search visits across all
            keys, not counting keys that need at most 10 states per operation. If the search reaches
            this limit without finding a violation, its result is `unknown`.

    Raises:
        InvalidRequestError: `workload` or a name in `promised` is unknown.
        HistoryError: The workload does not support one of the operations or its value.
    """
    names = (promised,) if isinstance(promised, str) else promised or ()
    demanded = [parse_guarantee(name) for name in names]
    findings = run_checkers(history, workload, states_max=states_max)
    if promised is None:
        exercised = {finding.guarantee for finding in findings if finding.looked_at}
        return build_verdict(history, findings, offered={Guarantee.LINEARIZABILITY, *exercised})
    return build_verdict(history, findings, demanded=demanded)


def run_checkers(history: History, workload: str, *, states_max: int = STATES_MAX) -> list[Finding]:
    """Return a finding for each guarantee that applies. The arguments are those of `check`."""
    model = MODELS.get(workload)
    if model is None:
        raise InvalidRequestError(
            f"unknown workload {workload!r}", hint=f"choose one of: {', '.join(MODELS)}"
        )
    if invalid := [
        (op, reason) for op in history.operations if (reason := model.validation_error(op))
    ]:
        line_numbers = dict(
            zip((op.index for op in history.lines), history.line_numbers, strict=True)
        )
        raise HistoryError.from_problems(
            (
                Problem(line_numbers[op.invoked], f"invalid {op.f}", reason)
                for op, reason in invalid
            ),
            hint=f"specify the workload that produced the history: {', '.join(MODELS)}",
        )
    subhistories = [
        Subhistory(model, key, operations) for key, operations in history.by_key.items()
    ]
    by_value = _check_elements(subhistories) if model.has_elements else check_counters(subhistories)
    if model.allows_resurrection:
        by_value = [finding for finding in by_value if finding.guarantee is not Guarantee.DELETES]
    findings = [
        *(_require_final_reads(finding, subhistories) for finding in by_value),
        check_convergence(history, subhistories),
        check_linearizability(subhistories, SearchBudget(states_max)),
    ]
    if any(op.transaction is not None for op in history.operations):
        findings.append(check_serializability(history, subhistories))
    return findings


def parse_guarantee(name: str) -> Guarantee:
    """Return the guarantee called `name`. Raise `InvalidRequestError` if the name is unknown."""
    try:
        return Guarantee(name)
    except ValueError as error:
        raise InvalidRequestError(
            f"unknown guarantee {name!r}", hint=f"choose from: {', '.join(Guarantee)}"
        ) from error


def _require_final_reads(finding: Finding, subhistories: Sequence[Subhistory]) -> Finding:
    """Mark a finding about the final state as inconclusive if a key has no final read."""
    if finding.guarantee not in (Guarantee.DURABILITY, Guarantee.DELETES) or not finding.looked_at:
        return finding
    unread = [subhistory.key for subhistory in subhistories if subhistory.lacks_final_read]
    if unread:
        finding.gave_up = f"no final read of key {unread[0]} succeeded"
    return finding


def _check_elements(subhistories: Sequence[Subhistory]) -> list[Finding]:
    """Run the checkers that require every written value to be unique.

    They give up if a value was written twice.
    """
    findings = [
        check_durability(subhistories),
        check_rejections(subhistories),
        check_deletes(subhistories),
        check_recency(subhistories),
        *check_sessions(subhistories),
        check_siblings(subhistories),
    ]
    duplicated = [subhistory for subhistory in subhistories if subhistory.duplicate is not None]
    if not duplicated:
        return findings
    reason = f"the value {duplicated[0].duplicate} was written twice to key {duplicated[0].key}"
    return [Finding(finding.guarantee, 0, gave_up=reason) for finding in findings]
