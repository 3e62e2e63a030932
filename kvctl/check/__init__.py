"""Checking a history from Python; the history of any store will do.

from kvctl.check import History, check

verdict = check(History.read("history.jsonl"), "register", promised=["linearizability"])
print(verdict.result, verdict.why)

Checking a store: from recorded operations to a verdict.

The path of one operation:

1. `history`: a client records its operation twice, when it begins and when it ends. `HistoryLine`
   is one record, `Operation` a pair of them, `History` all of them, validated. Histories are read
   and written as JSON Lines, and as EDN for Jepsen's tools.
2. `models`: what the operations mean: a register, a set, a cart, a counter, a list.
3. `checkers`: one file for each kind of guarantee, from durability to linearizability. Each checks
   a history with a model and returns a `Finding`.
4. `verdict`: findings, promises and faults together: valid, invalid or unknown, and why.
   `guarantees` names what can be promised.

`judgement` calls them in this order. None of these knows kvctl's clusters or clients, so any
store's history can be checked (`kvctl.check`).

`run` makes a history: clients work on one of the `targets` while faults are injected. `report`
presents the verdict.
"""

from __future__ import annotations

from kvctl.check.analyze import check
from kvctl.check.guarantees import GUARANTEES, Guarantee
from kvctl.check.history.history import History
from kvctl.check.history.operation import HistoryLine, Operation, Outcome
from kvctl.check.history.validation import HistoryError
from kvctl.check.verdict import Finding, Result, Verdict, Violation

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
