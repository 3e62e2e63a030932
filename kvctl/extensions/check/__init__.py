"""Check a history of operations against consistency guarantees.

The history can come from any key-value store:

    from kvctl.extensions.check import History, check

    verdict = check(History.read("history.jsonl"), "register", promised=["linearizability"])
    print(verdict.result, verdict.why)

The names in `__all__` are public. The submodules are internal, and `analyze.check` uses them in
this order:

1. `history` parses and validates the input, in JSON or in Jepsen's EDN. A client records two
   `HistoryLine`s for each operation, the invocation and the completion, and `History` pairs them
   into an `Operation`.
2. `models` defines the semantics of a register, a set, a cart, a counter and a list.
3. `checkers` tests the history against the model, and returns a `Finding` for each guarantee in
   `guarantees`. `shrink` minimizes counterexamples.
4. `verdict` combines the findings, the required guarantees and the faults into a `Verdict`.

This package does not depend on kvctl's clusters or clients. `kvctl.extensions.check_runner`
produces histories by running clients against one of the `kvctl.extensions.targets` while it injects
faults.
"""

from kvctl.extensions.check.analyze import check
from kvctl.extensions.check.guarantees import GUARANTEES, Guarantee
from kvctl.extensions.check.history.history import History
from kvctl.extensions.check.history.operation import Operation, Outcome
from kvctl.extensions.check.history.validation import HistoryError
from kvctl.extensions.check.verdict import Finding, Result, Verdict, Violation
from kvctl.schemas.history import HistoryLine

__all__ = [
    "GUARANTEES",
    "Finding",
    "Guarantee",
    "History",
    "HistoryError",
    "HistoryLine",
    "Operation",
    "Outcome",
    "Result",
    "Verdict",
    "Violation",
    "check",
]
