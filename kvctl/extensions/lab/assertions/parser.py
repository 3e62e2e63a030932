"""Parsing and evaluation of assertions, which compare metrics of a run with numbers.

Example assertions:

    siblings(cart) > 1
    lost(cart)                                  short for lost(cart) > 0
    down(n2) by n1
    has(cart, milk) = 0
    siblings(cart) > 1 and clients(cart) = 1
"""

import operator
import re
from collections.abc import Callable
from typing import Final, NamedTuple

from kvctl.extensions.lab.assertions.convergence import MetricValue
from kvctl.extensions.lab.assertions.metrics import METRICS, measure
from kvctl.extensions.lab.steps.traced_cluster import TracedCluster
from kvctl_node.errors import InvalidRequestError

_CONDITION = re.compile(
    r"(?P<word>[\w-]+)\((?P<about>[^()]+)\)"
    r"(?:\s+by\s+(?P<witness>[\w-]+))?"
    r"(?:\s*(?P<sign>>=|<=|=|>|<)\s*(?P<number>-?\d{1,100}))?"
)
_AND = re.compile(r"\sand\s")
_OPERATORS: Final[dict[str, Callable[[float, float], bool]]] = {
    ">": operator.gt,
    "<": operator.lt,
    "=": operator.eq,
    ">=": operator.ge,
    "<=": operator.le,
}


class ClaimError(InvalidRequestError):
    """An assertion is malformed or names an unknown metric."""


class MetricCondition(NamedTuple):
    """A comparison between one metric and a number."""

    metric: str
    subject: str
    observer: str = ""
    """The node named after `by`, or ""."""
    sign: str = ">"
    number: int = 0
    value: str = ""
    """The second argument of `has`, or ""."""

    def failure_reason(self, measured: MetricValue) -> str:
        """Explain why the condition does not hold, or return "" if it holds."""
        if measured.number is None:
            until = " until the cluster converges" if measured.awaits_convergence else ""
            return f"{self} cannot be evaluated{until}: {measured.reason}"
        if _OPERATORS[self.sign](measured.number, self.number):
            return ""
        number = measured.number
        got = f"{number:g}" if isinstance(number, float) else f"{number:d}"
        return f"expected {self} {self.sign} {self.number}, got {got}: {measured.reason}"

    def __str__(self) -> str:
        by = f" by {self.observer}" if self.observer else ""
        value = f", {self.value}" if self.value else ""
        return f"{self.metric}({self.subject}{value}){by}"


class AssertionResult(NamedTuple):
    """The result of evaluating an assertion against a run."""

    holds: bool
    reason: str
    """A clause, without a final period, that explains why the assertion holds or fails."""


class Assertion(NamedTuple):
    """A list of conditions that must all hold."""

    text: str
    conditions: tuple[MetricCondition, ...]

    @property
    def keys(self) -> list[str]:
        """The keys that the assertion mentions."""
        return self._subjects(are_nodes=False)

    @property
    def nodes(self) -> list[str]:
        """The nodes that the assertion mentions, excluding observers named after `by`."""
        return self._subjects(are_nodes=True)

    def _subjects(self, *, are_nodes: bool) -> list[str]:
        takes_node = [METRICS[condition.metric].takes_node for condition in self.conditions]
        pairs = zip(self.conditions, takes_node, strict=True)
        return list(
            dict.fromkeys(condition.subject for condition, is_node in pairs if is_node is are_nodes)
        )

    @property
    def needs_convergence(self) -> bool:
        """True if the assertion can be evaluated only after the cluster converges."""
        return any(METRICS[condition.metric].needs_convergence for condition in self.conditions)

    def evaluate(self, cluster: TracedCluster) -> AssertionResult:
        """Evaluate the assertion. Raise `StoreError` if it names an unknown node."""
        reasons = []
        for condition in self.conditions:
            measured = measure(
                cluster, condition.metric, condition.subject, condition.observer, condition.value
            )
            failure = condition.failure_reason(measured)
            if failure:
                return AssertionResult(False, failure)
            reasons.append(measured.reason)
        return AssertionResult(True, "; ".join(reasons))


def parse_assertion(text: str) -> Assertion:
    """Parse an assertion. Raise `ClaimError` if it is invalid."""
    parts = [_parse_condition(part.strip()) for part in _AND.split(text.strip())]
    return Assertion(" ".join(text.split()), tuple(parts))


def _parse_condition(text: str) -> MetricCondition:
    match = _CONDITION.fullmatch(text)
    if match is None:
        raise ClaimError(f"invalid assertion {text!r}", hint=_syntax_hint())
    metric = METRICS.get(match["word"])
    if metric is None:
        raise ClaimError(f"unknown measure {match['word']!r} in assertion", hint=_syntax_hint())
    if match["witness"] and not metric.takes_observer:
        raise ClaimError(f"{metric.usage} does not accept `by NODE`", hint=_syntax_hint())
    number = 0 if match["number"] is None else int(match["number"])
    subject, value = match["about"].strip(), ""
    if metric.takes_value:
        subject, _, value = (part.strip() for part in subject.partition(","))
        if not (subject and value):
            raise ClaimError(
                f"{metric.usage} needs a key and a value", hint="write it as in `has(cart, milk)`"
            )
    return MetricCondition(
        metric.name, subject, match["witness"] or "", match["sign"] or ">", number, value
    )


def _syntax_hint() -> str:
    operators = ", ".join(f"`{sign}`" for sign in _OPERATORS)
    usages = ", ".join(metric.usage for metric in METRICS.values())
    return (
        f"compare a measure to an integer with one of {operators}, as in `siblings(cart) > 1`, "
        f"and join comparisons only with `and`; the measures are {usages}"
    )
