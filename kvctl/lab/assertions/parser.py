"""How a claim is written: numbers of a run, and what they are compared with.

siblings(cart) > 1
lost(cart)                                  the same as lost(cart) > 0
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
    """This is no claim."""


class Part(NamedTuple):
    """One number, and what it is compared with."""

    word: str
    about: str
    witness: str = ""
    """Who stands behind `by`."""
    sign: str = ">"
    number: int = 0

    def missing(self, measured: Measured) -> str:
        """Why it does not hold, "" if it does."""
        if measured.number is None:
            return f"{self} cannot be evaluated until the cluster converges: {measured.why}"
        if _SIGNS[self.sign](measured.number, self.number):
            return ""
        return f"expected {self} {self.sign} {self.number}, got {measured.number:g}: {measured.why}"

    def __str__(self) -> str:
        by = f" by {self.witness}" if self.witness else ""
        return f"{self.word}({self.about}){by}"


class Finding(NamedTuple):
    """What became of a claim in a run."""

    holds: bool
    why: str
    """A clause without a final period: what makes it true, or what is missing."""


class Claim(NamedTuple):
    """What is said of a run: all parts have to hold."""

    text: str
    parts: tuple[Part, ...]

    @property
    def keys(self) -> list[str]:
        """The keys that it names."""
        return self._named(are_nodes=False)

    @property
    def nodes(self) -> list[str]:
        """The nodes that it names, but for those that believe something."""
        return self._named(are_nodes=True)

    def _named(self, *, are_nodes: bool) -> list[str]:
        of_nodes = [MEASURES[part.word].is_of_node for part in self.parts]
        named = zip(self.parts, of_nodes, strict=True)
        return list(dict.fromkeys(part.about for part, one in named if one is are_nodes))

    @property
    def is_final(self) -> bool:
        """Whether it counts only once all has settled."""
        return any(MEASURES[part.word].is_final for part in self.parts)

    def look(self, cluster: WatchedCluster) -> Finding:
        """Whether it holds now. Raises `StoreError` if it names a node that does not exist."""
        found = []
        for part in self.parts:
            measured = measure(cluster, part.word, part.about, part.witness)
            missing = part.missing(measured)
            if missing:
                return Finding(False, missing)
            found.append(measured.why)
        return Finding(True, "; ".join(found))


def read_claim(text: str) -> Claim:
    """Read a claim. Raises `ClaimError`."""
    parts = [_part(part) for part in re.split(r"\s+and\s+", text.strip())]
    return Claim(" ".join(text.split()), tuple(parts))


def _part(text: str) -> Part:
    found = _PART.fullmatch(text.strip())
    if found is None:
        raise ClaimError(f"invalid assertion {text!r}", hint=_possible())
    known = MEASURES.get(found["word"])
    if known is None:
        raise ClaimError(f"unknown measure {found['word']!r} in assertion", hint=_possible())
    if found["witness"] and not known.takes_witness:
        raise ClaimError(f"{known.usage} does not accept `by NODE`", hint=_possible())
    number = 0 if found["number"] is None else int(found["number"])
    return Part(
        known.word, found["about"].strip(), found["witness"] or "", found["sign"] or ">", number
    )


def _possible() -> str:
    usages = ", ".join(one.usage for one in MEASURES.values())
    return f"compare one of these measures to a number, as in `siblings(cart) > 1`: {usages}"
