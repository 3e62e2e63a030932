"""Recognition of options whose hyphens a word processor has replaced with a dash."""

from collections.abc import Collection, Iterable
from typing import NamedTuple

_DASHES = "-\u2010\u2011\u2012\u2013\u2014\u2015\u2212"


class SubstitutedDash(NamedTuple):
    """An argument as it was typed, and the option that it stands for."""

    word: str
    flag: str

    @property
    def message(self) -> str:
        return f"{self.word!r} has a typographic dash, so it is not an option"

    @property
    def hint(self) -> str:
        return f"retype it as {self.flag}; word processors replace hyphens with dashes"


def find_substituted_dash(words: Iterable[str], flags: Collection[str]) -> SubstitutedDash | None:
    """Return the first word that would be one of `flags` if its dashes were hyphens."""
    for word in words:
        typed = word.partition("=")[0]
        if not typed.isascii() and typed[0] in _DASHES:
            name = typed.translate(dict.fromkeys(map(ord, _DASHES), "-")).lstrip("-")
            for flag in (f"--{name}", f"-{name}", f"-{name.rstrip('0123456789')}"):
                if flag in flags:
                    return SubstitutedDash(typed, flag)
    return None
