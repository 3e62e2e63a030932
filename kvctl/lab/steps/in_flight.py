"""The messages under way, in sending order, and how a person names them.

    n1>n2 put cart      the put of the key cart from n1 to n2
    stored 2            the second of all that say `stored`
    >n3                 the first to n3

Each word narrows the choice, and a number at the end counts within it. So a name still fits when
steps before it are added or left out.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

import msgspec

from kvctl.lab.steps.message_labels import WORDS, Told
from kvctl_node.protocol.peer_messages import PeerMessage

_LINK = re.compile(r"(?P<sender>[\w-]*)>(?P<receiver>[\w-]*)")


class Flight(msgspec.Struct, eq=False, kw_only=True, dict=True):
    """A message under way."""

    sender: str
    receiver: str
    message: PeerMessage
    data: bytes
    """The frame that is handed to the receiver, encoded."""
    told: Told
    step: int = 0
    """The number of the step that sent it, from 1."""
    arrives_s: float | None = None
    """When it arrives by itself; None: when somebody delivers it."""

    @property
    def name(self) -> str:
        """As it is called in a sentence."""
        return f"the `{self.told.kind.word}` message from {self.sender} to {self.receiver}"

    @cached_property
    def words(self) -> tuple[str, str]:
        """The most that can be said to name it: its link and kind, and the same with its key. A key
        is left out if it would read as another word."""
        told = self.told
        without_key = f"{self.sender}>{self.receiver} {told.kind.word}"
        is_plain = told.key and not told.key.isdecimal() and not _LINK.fullmatch(told.key)
        return without_key, f"{without_key} {quoted(told.key)}" if is_plain else without_key


class Choice(NamedTuple):
    """What a person said to name messages."""

    sender: str = ""
    receiver: str = ""
    kind: str = ""
    key: str = ""
    number: int = 0
    """Which of them, from 1; 0: not said."""

    def fits(self, flight: Flight) -> bool:
        """Whether a message is one of those named, whatever the number."""
        told = flight.told
        return (
            self.sender in ("", flight.sender)
            and self.receiver in ("", flight.receiver)
            and self.kind in ("", told.kind.word)
            and self.key in ("", told.key)
        )


def read_choice(words: Sequence[str]) -> Choice:
    """The choice that these words make. What is no link, kind or number is taken for a key."""
    choice = Choice()
    for word in words:
        link = _LINK.fullmatch(word)
        if link:
            choice = choice._replace(sender=link["sender"], receiver=link["receiver"])
        elif word in WORDS and not choice.kind:
            choice = choice._replace(kind=word)
        elif word.isdecimal():
            choice = choice._replace(number=int(word))
        else:
            choice = choice._replace(key=word)
    return choice


class Air:
    """All messages under way."""

    def __init__(self) -> None:
        self.flights: list[Flight] = []

    def chosen(self, words: Sequence[str]) -> list[Flight]:
        """All messages that these words fit; with a number, that one of them."""
        choice = read_choice(words)
        fitting = [flight for flight in self.flights if choice.fits(flight)]
        if not choice.number:
            return fitting
        return fitting[choice.number - 1 : choice.number]

    def named(self) -> Iterator[tuple[str, Flight]]:
        """Each message, with the words that choose it and no other."""
        fitting: Counter[str] = Counter()
        for flight in self.flights:
            without_key, name = flight.words
            fitting[without_key] += 1
            if name != without_key:
                fitting[name] += 1
            yield name if fitting[name] == 1 else f"{name} {fitting[name]}", flight

    def name_of(self, flight: Flight) -> str:
        """The words that choose this message and no other."""
        return next(name for name, one in self.named() if one is flight)


def quoted(word: str) -> str:
    """A word as it stands in a step."""
    return word if re.fullmatch(r"[^\s'\"\\#]+", word) else "'" + word.replace("'", "'\"'\"'") + "'"
