"""The kinds of key in a run. A key's prefix determines its operations and its checker."""

from enum import Enum
from functools import cache

LINEARIZABLE_PREFIX = "lin:"


class Kind(Enum):
    """A kind of key, whose value is its prefix."""

    PLAIN = b"k"
    COUNTER = b"counter:"
    SET = b"set:"
    MIXED = b"mixed:"
    """A key that receives puts, deletes, updates and loads, so that its type keeps changing."""
    REGISTER = b"lin:register:"
    SEQUENCE = b"lin:sequence:"
    """A linearizable key that is only incremented."""

    def key(self, number: int) -> bytes:
        return b"%b%d" % (self.value, number)


CRDTS = (Kind.COUNTER, Kind.SET, Kind.MIXED)
LINEARIZABLE = (Kind.REGISTER, Kind.SEQUENCE)


@cache
def kind_of(key: bytes) -> Kind:
    """Return a key's kind. A key without a known prefix is plain."""
    return next((kind for kind in Kind if key.startswith(kind.value)), Kind.PLAIN)
