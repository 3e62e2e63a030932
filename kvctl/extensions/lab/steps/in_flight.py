"""In-flight messages, and the selectors that steps use to refer to them.

Messages are kept in the order in which they were sent. Example selectors:

    n1>n2 put cart      the `put` message for key cart from n1 to n2
    stored 2            the second `stored` message
    >n3                 the first message to n3

Each term narrows the selection, and a trailing number is an index into the matches. A selector
therefore stays valid when unrelated earlier steps are added or removed.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

import msgspec

from kvctl.extensions.lab.steps.message_labels import KIND_NAMES, READ, MessageLabel
from kvctl_node.config.parsing import is_integer
from kvctl_node.protocol.peer_messages import PeerMessage
from kvctl_node.shell_quoting import shell_quote

_LINK = re.compile(r"(?P<sender>[\w-]*)>(?P<receiver>[\w-]*)")


class InFlightMessage(msgspec.Struct, eq=False, kw_only=True, dict=True):
    """A message that has been sent but not yet delivered or dropped."""

    sender: str
    receiver: str
    message: PeerMessage
    data: bytes
    """The encoded frame to deliver to the receiver."""
    label: MessageLabel
    step: int = 0
    """The number of the step that sent the message, starting at 1."""
    arrives_s: float | None = None
    """The time of automatic delivery, or None if the message awaits a `deliver` step."""

    @property
    def name(self) -> str:
        """A noun phrase that identifies the message in event text."""
        return f"the `{self.label.kind.word}` message from {self.sender} to {self.receiver}"

    @cached_property
    def selectors(self) -> tuple[str, str]:
        """Two selectors that match this message, the second more specific than the first.

        The first names the link and the message kind. The second adds the key, unless the key would
        be parsed as a number or a link.
        """
        label = self.label
        without_key = f"{self.sender}>{self.receiver} {label.kind.word}"
        is_plain = label.key and not label.key.isdecimal() and not _LINK.fullmatch(label.key)
        return without_key, f"{without_key} {quote_arg(label.key)}" if is_plain else without_key


class MessageSelector(NamedTuple):
    """A parsed message selector. Empty fields match any message."""

    sender: str = ""
    receiver: str = ""
    kind: str = ""
    key: str = ""
    number: int = 0
    """The 1-based index among the matches, or 0 to select all of them."""

    def matches(self, flight: InFlightMessage) -> bool:
        """Return True if the message matches every field except `number`."""
        label = flight.label
        return (
            self.sender in ("", flight.sender)
            and self.receiver in ("", flight.receiver)
            and self.kind in ("", label.kind.word)
            and self.key in ("", label.key)
        )


def parse_selector(terms: Sequence[str], kinds: Sequence[str] = KIND_NAMES) -> MessageSelector:
    """Parse a selector. A term that is not a link, message kind or number is treated as a key."""
    selector = MessageSelector()
    for term in terms:
        link = _LINK.fullmatch(term)
        if link:
            selector = selector._replace(sender=link["sender"], receiver=link["receiver"])
        elif term in kinds and not selector.kind:
            selector = selector._replace(kind=term)
        elif is_integer(term):
            selector = selector._replace(number=int(term))
        else:
            selector = selector._replace(key=term)
    return selector


class InFlightMessages:
    """The list of in-flight messages, in the order sent."""

    def __init__(self) -> None:
        self.flights: list[InFlightMessage] = []

    def select(self, terms: Sequence[str]) -> list[InFlightMessage]:
        """Return the messages that match a selector.

        If the selector includes a number n, return only the nth match.
        """
        # Scripts without linearizable keys may use `read` to select a key of that name.
        has_read = any(flight.label.kind.word == READ for flight in self.flights)
        selector = parse_selector(terms, [kind for kind in KIND_NAMES if has_read or kind != READ])
        matches = [flight for flight in self.flights if selector.matches(flight)]
        if not selector.number:
            return matches
        return matches[selector.number - 1 : selector.number]

    def with_selectors(self) -> Iterator[tuple[str, InFlightMessage]]:
        """Yield a (selector, message) pair for every message. The selectors are unique."""
        match_counts: Counter[str] = Counter()
        for flight in self.flights:
            without_key, name = flight.selectors
            match_counts[without_key] += 1
            if name != without_key:
                match_counts[name] += 1
            yield name if match_counts[name] == 1 else f"{name} {match_counts[name]}", flight

    def selector_for(self, flight: InFlightMessage) -> str:
        """Return the selector that identifies `flight`."""
        return next(name for name, candidate in self.with_selectors() if candidate is flight)


def quote_arg(word: str) -> str:
    """Quote an argument, if necessary, so that the step parser reads it as one token."""
    is_plain = word.isprintable() and re.fullmatch(r"[^\s'\"\\#]+", word)
    return word if is_plain else shell_quote(word)
