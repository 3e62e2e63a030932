"""Parsing and evaluation of assertions, which compare metrics of a run with numbers.

siblings(cart) > 1
lost(cart)                                  short for lost(cart) > 0
down(n2) by n1
siblings(cart) > 1 and clients(cart) = 1
"""

from __future__ import annotations

import operator
import re
from collections.abc import Callable
from typing import Final, NamedTuple

from kvctl.lab.assertions.metrics import MEASURES, Measured, measure
from kvctl.lab.steps.traced_cluster import WatchedCluster
from kvctl_node.errors import InvalidRequestError

_PART = re.compile(
    r"(?P<word>[\w-]+)\((?P<about>[^()]+)\)"
    r"(?:\s+by\s+(?P<witness>[\w-]+))?"
    r"(?:\s*(?P<sign>>=|<=|=|>|<)\s*(?P<number>\d+))?"
)
_SIGNS: Final[dict[str, Callable[[float, float], bool]]] = {
    ">": operator.gt,
    "<": operator.lt,
    "=": operator.eq,
    ">=": operator.ge,
    "<=": operator.le,
}


class ClaimError(InvalidRequestError):
    """An assertion is malformed or names an unknown metric."""


class Part(NamedTuple):
    """A comparison between one metric and a number."""

    word: str
    about: str
    witness: str = ""
    """The node named after `by`, or ""."""
    sign: str = ">"
    number: int = 0

    def missing(self, measured: Measured) -> str:
        """Explain why the condition does not hold, or return "" if it holds."""
        if measured.number is None:
            return f"{self} cannot be evaluated until the cluster converges: {measured.why}"
        if _SIGNS[self.sign](measured.number, self.number):
            return ""
        return f"expected {self} {self.sign} {self.number}, got {measured.number:g}: {measured.why}"

    def __str__(self) -> str:
        by = f" by {self.witness}" if self.witness else ""
        return f"{self.word}({self.about}){by}"


class Finding(NamedTuple):
    """The result of evaluating an assertion against a run."""

    holds: bool
    why: str
    """A clause, without a final period, that explains why the assertion holds or fails."""


class Claim(NamedTuple):
    """A list of conditions that must all hold."""

    text: str
    parts: tuple[Part, ...]

    @property
    def keys(self) -> list[str]:
        """The keys that the assertion mentions."""
        return self._named(are_nodes=False)

    @property
    def nodes(self) -> list[str]:
        """The nodes that the assertion mentions, excluding observers named after `by`."""
        return self._named(are_nodes=True)

    def _named(self, *, are_nodes: bool) -> list[str]:
        takes_node = [MEASURES[condition.word].is_of_node for condition in self.parts]
        pairs = zip(self.parts, takes_node, strict=True)
        return list(
            dict.fromkeys(condition.about for condition, is_node in pairs if is_node is are_nodes)
        )

    @property
    def is_final(self) -> bool:
        """True if the assertion can be evaluated only after the cluster converges."""
        return any(MEASURES[condition.word].is_final for condition in self.parts)

    def look(self, cluster: WatchedCluster) -> Finding:
        """Evaluate the assertion. Raise `StoreError` if it names an unknown node."""
        reasons = []
        for condition in self.parts:
            measured = measure(cluster, condition.word, condition.about, condition.witness)
            failure = condition.missing(measured)
            if failure:
                return Finding(False, failure)
            reasons.append(measured.why)
        return Finding(True, "; ".join(reasons))


def read_claim(text: str) -> Claim:
    """Parse an assertion. Raise `ClaimError` if it is invalid."""
    parts = [_part(part) for part in re.split(r"\s+and\s+", text.strip())]
    return Claim(" ".join(text.split()), tuple(parts))


def _part(text: str) -> Part:
    match = _PART.fullmatch(text.strip())
    if match is None:
        raise ClaimError(f"invalid assertion {text!r}", hint=_possible())
    metric = MEASURES.get(match["word"])
    if metric is None:
        raise ClaimError(f"unknown measure {match['word']!r} in assertion", hint=_possible())
    if match["witness"] and not metric.takes_witness:
        raise ClaimError(f"{metric.usage} does not accept `by NODE`", hint=_possible())
    number = 0 if match["number"] is None else int(match["number"])
    return Part(
        metric.word, match["about"].strip(), match["witness"] or "", match["sign"] or ">", number
    )


def _possible() -> str:
    usages = ", ".join(metric.usage for metric in MEASURES.values())
    return f"compare one of these measures to a number, as in `siblings(cart) > 1`: {usages}"
