"""Reduction of English words to stems, so that a search for `importing` finds `Import`."""

from __future__ import annotations

import re

_STOP_WORD = re.compile(
    "a|an|and|any|are|as|at|be|by|does|each|for|from|has|have|how|if|in|into|is|it|its|may|of|on|"
    "one|or|so|such|than|that|the|their|them|they|this|to|until|what|when|which|with"
)
_SUFFIXES = ("ations", "ation", "ions", "ion", "ing", "ed", "es", "s", "e")
_STEM_CHARS_MIN = 3


def split_words(text: str) -> list[str]:
    """Return the lowercase words of prose, or of a name such as `add-node` or `addNode`."""
    return re.findall(r"[a-z0-9]+", re.sub(r"(?<=[a-z])(?=[A-Z])|'s\b", " ", text).lower())


def stem(word: str) -> str:
    """Return what the inflections of a lowercase word have in common. It need not be a word."""
    word = re.sub(r"(?<=..)ie[sd]$", "y", word)
    for suffix in _SUFFIXES:
        rest = word.removesuffix(suffix)
        if rest != word and len(rest) >= _STEM_CHARS_MIN and not word.endswith(("ss", "us")):
            word = rest
            break
    word = re.sub(r"(?<=...)at$", "", word)  # `isolate` and `isolation` lose different suffixes.
    return re.sub(r"(?<=..)([bgmnpt])\1$", r"\1", word)


def word_stems(text: str) -> list[str]:
    """Return the stems of the words in `text`, except for words such as `the` and `of`."""
    return [stem(word) for word in split_words(text.lower()) if not _STOP_WORD.fullmatch(word)]
