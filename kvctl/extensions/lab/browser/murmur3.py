"""Austin Appleby's MurmurHash3 in pure Python, with a seed of 0.

The browser bundle installs this module as `mmh3`. It has the functions that kvctl uses.
"""

import struct

_MASK_32, _MASK_64 = 2**32 - 1, 2**64 - 1
_C1, _C2 = 0x87C37B91114253D5, 0x4CF5AD432745937F


def _rotate_32(word: int, bits: int) -> int:
    word &= _MASK_32
    return (word << bits | word >> 32 - bits) & _MASK_32


def _rotate_64(word: int, bits: int) -> int:
    word &= _MASK_64
    return (word << bits | word >> 64 - bits) & _MASK_64


def _avalanche_64(word: int) -> int:
    word &= _MASK_64
    for factor in (0xFF51AFD7ED558CCD, 0xC4CEB9FE1A85EC53):
        word = (word ^ word >> 33) * factor & _MASK_64
    return word ^ word >> 33


def _pad(data: bytes, block_size: int) -> bytes:
    return bytes(data) + bytes(-len(data) % block_size)


def _to_signed(word: int, bits: int) -> int:
    return word - (word >> bits - 1 << bits)


def mmh3_32_uintdigest(data: bytes) -> int:
    """Return the 32-bit hash."""
    state, full_blocks = 0, len(data) // 4
    for index, (word,) in enumerate(struct.iter_unpack("<I", _pad(data, 4))):
        state ^= _rotate_32(word * 0xCC9E2D51, 15) * 0x1B873593
        if index < full_blocks:
            state = _rotate_32(state, 13) * 5 + 0xE6546B64
    state = (state ^ len(data)) & _MASK_32
    state = (state ^ state >> 16) * 0x85EBCA6B & _MASK_32
    state = (state ^ state >> 13) * 0xC2B2AE35 & _MASK_32
    return state ^ state >> 16


def mmh3_x64_128_utupledigest(data: bytes) -> tuple[int, int]:
    """Return the low and high words of the 128-bit hash."""
    low, high, full_blocks = 0, 0, len(data) // 16
    for index, (first, second) in enumerate(struct.iter_unpack("<QQ", _pad(data, 16))):
        low ^= _rotate_64(first * _C1, 31) * _C2
        if index < full_blocks:
            low = (_rotate_64(low, 27) + high) * 5 + 0x52DCE729 & _MASK_64
        high ^= _rotate_64(second * _C2, 33) * _C1
        if index < full_blocks:
            high = (_rotate_64(high, 31) + low) * 5 + 0x38495AB5 & _MASK_64
    low, high = low ^ len(data), high ^ len(data)
    low, high = _avalanche_64(low + high), _avalanche_64(low + 2 * high)
    return low + high & _MASK_64, low + 2 * high & _MASK_64


def mmh3_x64_128_digest(data: bytes) -> bytes:
    """Return the 128-bit hash as bytes."""
    return struct.pack("<QQ", *mmh3_x64_128_utupledigest(data))


def mmh3_x64_128_uintdigest(data: bytes) -> int:
    """Return the 128-bit hash as an integer."""
    return int.from_bytes(mmh3_x64_128_digest(data), "little")


def hash(data: bytes, *, signed: bool = True) -> int:
    """Return the 32-bit hash, which is signed by default."""
    word = mmh3_32_uintdigest(data)
    return _to_signed(word, 32) if signed else word


def hash64(data: bytes, *, signed: bool = True) -> tuple[int, ...]:
    """Return the two words of the 128-bit hash, which are signed by default."""
    words = mmh3_x64_128_utupledigest(data)
    return tuple(_to_signed(word, 64) for word in words) if signed else words
