"""A small search engine that ranks commands or options by how well they match some words.

A word counts most if it is in a candidate's name, and otherwise by how few descriptions have it.
A synonym counts slightly less than the word itself. A candidate loses points for the words of its
name that the query lacks, and for the words of the query that it lacks.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from math import log2
from typing import NamedTuple

from kvctl.text.stems import split_words, stem, word_stems

_NAME_POINTS = 3.0
_DESCRIPTION_POINTS = 2.0
"""The points for a word that only one description has."""
_UNMATCHED_NAME_PENALTY = 1.5
_POINTS_MIN = 0.9
_SYNONYM_WEIGHT = 0.9
_LATER_MEANING_WEIGHT = 0.95
"""The factor by which each further meaning of a synonym counts less."""
_INFLECTED_WEIGHT = 0.85
"""The factor for a synonym in another form than the listed one, as `stats` is of `state`."""
_RUNNER_UP_RATIO = 0.88
_MATCHES_MAX = 2
_WORDS_MAX = 6
_COMPOUND_CHARS_MAX = 40
_SHORT_WORDS = ("up", "rm", "ls", "no", "if")
"""The words of two letters that can be part of a compound such as `scaleup`."""


class Candidate(NamedTuple):
    """Something to suggest."""

    text: str
    """What the user should type, such as `node add` or `--mode strict`."""
    name: str
    description: str = ""
    weight: float = 1.0
    """A factor that breaks ties, for example in favor of harmless commands."""


class Match(NamedTuple):
    """A candidate, and how it matches a query."""

    candidate: Candidate
    score: float
    is_complete: bool
    """Whether every word of the query matches."""
    is_by_name: bool
    """Whether a word or one of its synonyms is in the name, and not just in the description."""


class Index:
    """The candidates and the synonyms to search with."""

    def __init__(self, candidates: Iterable[Candidate], synonyms: Mapping[str, str]) -> None:
        self._stems = {
            candidate: (
                set(map(stem, split_words(candidate.name))),
                set(word_stems(candidate.description)),
            )
            for candidate in candidates
        }
        self._frequency = Counter(word for _, words in self._stems.values() for word in words)
        self._meanings: dict[str, list[tuple[str, str]]] = defaultdict(list)
        """The listed form of a synonym, and the stem that it stands for, by its own stem."""
        for word, others in synonyms.items():
            for other in others.split():
                self._meanings[stem(other)].append((other, stem(word)))
        names = (word for words, _ in self._stems.values() for word in words)
        self._vocabulary = {*names, *self._frequency, *self._meanings}

    def words(self, text: str) -> list[str]:
        """Split what the user typed into words, even if they run together as in `addnode`."""
        words = split_words(text)[:_WORDS_MAX]
        return [part for word in words for part in self._split_compound(word) or [word]]

    def knows(self, word: str) -> bool:
        """Return True if `word` is a word of its own here, and so not a typo."""
        return stem(word) in self._vocabulary

    def _split_compound(self, word: str) -> list[str]:
        """Return the known words that make up `word`, or [] if there are none."""
        if self._is_part(word):
            return [word]
        if len(word) <= _COMPOUND_CHARS_MAX:
            for end in reversed(range(2, len(word) - 1)):
                if self._is_part(word[:end]) and (rest := self._split_compound(word[end:])):
                    return [word[:end], *rest]
        return []

    def _is_part(self, word: str) -> bool:
        return (len(word) > 2 or word in _SHORT_WORDS) and self.knows(word)

    def search(self, words: Sequence[str]) -> list[Match]:
        """Return every candidate that matches well enough, best first."""
        readings = [self._readings(word) for word in words]
        matches = (self._match(candidate, readings) for candidate in self._stems)
        return sorted(filter(None, matches), key=lambda match: -match.score)

    def _readings(self, word: str) -> dict[str, float]:
        """Return the stems that a word may stand for, each with its weight."""
        weights: dict[str, float] = {}
        listed = sorted(self._meanings.get(stem(word), ()), key=lambda entry: entry[0] != word)
        for rank, (form, meaning) in enumerate(listed):
            weight = _SYNONYM_WEIGHT * _LATER_MEANING_WEIGHT**rank
            weights.setdefault(meaning, weight if form == word else weight * _INFLECTED_WEIGHT)
        return {**weights, stem(word): 1.0}

    def _match(self, candidate: Candidate, query: Sequence[Mapping[str, float]]) -> Match | None:
        name, description = self._stems[candidate]
        unmatched = set(name)
        points = []
        for readings in query:
            if in_name := unmatched & readings.keys():
                best = max(sorted(in_name), key=readings.__getitem__)
                unmatched.remove(best)
                points.append(_NAME_POINTS * readings[best])
            elif in_description := (description | name) & readings.keys():
                points.append(max(readings[word] * self._rarity(word) for word in in_description))
        is_by_name = unmatched != name
        total = sum(points) - _UNMATCHED_NAME_PENALTY * (len(unmatched) - (not is_by_name))
        if total < _POINTS_MIN:
            return None
        coverage = len(points) / len(query)
        return Match(candidate, total * coverage**2 * candidate.weight, coverage == 1, is_by_name)

    def _rarity(self, word: str) -> float:
        return _DESCRIPTION_POINTS / (1 + log2(self._frequency[word] or 1) / 2)


def best_candidates(matches: Sequence[Match]) -> list[Candidate]:
    """Return the first of the ranked matches, and a runner-up that is nearly as good."""
    close = (match for match in matches if match.score >= _RUNNER_UP_RATIO * matches[0].score)
    return [match.candidate for match in close][:_MATCHES_MAX]
