"""Reduction of English words to stems, so that a search for `importing` finds `Import`."""

import re
from functools import cache

_STOP_WORD = re.compile(
    "a|an|and|any|are|as|at|be|by|does|each|for|from|has|have|how|if|in|into|is|it|its|may|of|on|"
    "one|or|so|such|than|that|the|their|them|they|this|to|until|what|when|which|with"
)


def split_words(text: str) -> list[str]:
    """Return the lowercase words of prose, or of a name such as `add-node` or `addNode`."""
    return re.findall(r"[a-z0-9]+", re.sub(r"(?<=[a-z])(?=[A-Z])|'s\b", " ", text).lower())


@cache
def stem(word: str) -> str:
    """Return what the inflections of a lowercase word have in common. It need not be a word."""
    if word in ("setting", "settings"):
        return "setting"  # Its stem would be `set`, which is a command.
    import snowballstemmer  # noqa: PLC0415 - it loads every language, and only a search needs it

    result: str = snowballstemmer.stemmer("english").stemWord(word)
    return result


def word_stems(text: str) -> list[str]:
    """Return the stems of the words in `text`, except for words such as `the` and `of`."""
    return [stem(word) for word in split_words(text.lower()) if not _STOP_WORD.fullmatch(word)]
