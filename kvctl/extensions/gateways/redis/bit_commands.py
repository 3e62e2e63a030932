"""Commands that treat a string as an array of bits: GETBIT, SETBIT, BITCOUNT and BITPOS.

Bit 0 is the most significant bit of the first byte. Only SETBIT needs a linearizable key.
"""

from typing import NamedTuple

from kvctl.extensions.gateways.redis.atomic_commands import update_atomically
from kvctl.extensions.gateways.redis.command_context import BlockCommand, KeyContext
from kvctl.extensions.gateways.redis.key_batch import KeyState
from kvctl.extensions.gateways.redis.read_modify_write import Entry, string_of
from kvctl.extensions.gateways.redis.resp_encoder import Value
from kvctl.extensions.gateways.redis.resp_parser import parse_int
from kvctl.extensions.gateways.redis.session import ReplySlot
from kvctl_node.causality.crdt import parse_integer
from kvctl_node.errors import InvalidRequestError

_OFFSET_MAX = 2**32 - 1
_UNIT_BITS = {b"BYTE": 8, b"BIT": 1}


class _Range(NamedTuple):
    """An inclusive range of bytes or bits. Negative offsets count from the end."""

    first: int = 0
    last: int = -1
    unit_bits: int = 8

    def select(self, value: bytes) -> tuple[range, int]:
        """Return the offsets of the bits of `value` in the range, and those bits as an integer."""
        size = len(value) * 8 // self.unit_bits
        first, last = (max(0, at + size) if at < 0 else at for at in (self.first, self.last))
        offsets = range(first * self.unit_bits, min(last + 1, size) * self.unit_bits)
        if not offsets:
            return offsets, 0
        covering = int.from_bytes(value[offsets.start // 8 : (offsets.stop + 7) // 8])
        return offsets, (covering >> (-offsets.stop % 8)) & ((1 << len(offsets)) - 1)


def _parse_range(words: list[bytes]) -> _Range:
    """Parse `[start [end [BYTE|BIT]]]`."""
    if len(words) > 3:
        raise InvalidRequestError("syntax error")
    numbers = [parse_int(word) for word in words[:2]]
    if len(words) == 3:
        if words[2].upper() not in _UNIT_BITS:
            raise InvalidRequestError("syntax error")
        numbers.append(_UNIT_BITS[words[2].upper()])
    return _Range(*numbers)


def _parse_offset(text: bytes) -> tuple[int, int]:
    """Return the index of the byte that holds a bit, and the bit's mask."""
    offset = parse_integer(text)
    if offset is None or not 0 <= offset <= _OFFSET_MAX:
        raise InvalidRequestError("bit offset is not an integer or out of range")
    return offset // 8, 0x80 >> (offset % 8)


def _getbit(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    index, mask = _parse_offset(arguments[2])

    def to_value(result: KeyState) -> int:
        value = string_of(result) or b""
        return int(index < len(value) and value[index] & mask != 0)

    gateway.read_key(reply, arguments[1], to_value)


def _setbit(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    index, mask = _parse_offset(arguments[2])
    if arguments[3] not in (b"0", b"1"):
        raise InvalidRequestError("bit is not an integer or out of range")
    gateway.check_length(index + 1)

    def modify(old: Entry) -> tuple[Entry | None, Value]:
        value = bytearray(old.value or b"").ljust(index + 1, b"\0")
        byte = value[index]
        value[index] = byte | mask if arguments[3] == b"1" else byte & ~mask
        new = Entry(bytes(value), old.expires_ms)
        return None if new == old else new, int(byte & mask != 0)

    update_atomically(gateway, reply, arguments, modify)


def _bitcount(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    if len(arguments) == 3:
        raise InvalidRequestError("syntax error")
    span = _parse_range(arguments[2:])

    def to_value(result: KeyState) -> int:
        _, bits = span.select(string_of(result) or b"")
        return 0 if span.last < span.first < 0 else bits.bit_count()

    gateway.read_key(reply, arguments[1], to_value)


def _bitpos(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Handle BITPOS. Unless the range has an end, the string counts as padded with zeros."""
    wanted = parse_int(arguments[2])
    if wanted not in (0, 1):
        raise InvalidRequestError("The bit argument must be 1 or 0.")
    span, has_end = _parse_range(arguments[3:]), len(arguments) > 4

    def to_value(result: KeyState) -> int:
        value = string_of(result)
        if value is None:
            return -1 if wanted else 0
        offsets, bits = span.select(value)
        matches = bits if wanted else bits ^ ((1 << len(offsets)) - 1)
        if not offsets or (not matches and (wanted or has_end)):
            return -1
        return offsets.stop - matches.bit_length()

    gateway.read_key(reply, arguments[1], to_value)


BIT_COMMANDS = {
    b"GETBIT": BlockCommand(_getbit, 3, (1, 1, 1)),
    b"SETBIT": BlockCommand(_setbit, 4, (1, 1, 1), writes=True),
    b"BITCOUNT": BlockCommand(_bitcount, -2, (1, 1, 1)),
    b"BITPOS": BlockCommand(_bitpos, -3, (1, 1, 1)),
}
