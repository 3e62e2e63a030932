"""Tests for the bitmap commands of the Redis gateway."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.unit.extensions.gateways.redis.memory_batch import MemoryGateway

BAD_OFFSET = "-ERR bit offset is not an integer or out of range"


@pytest.mark.parametrize(
    ("commands", "replies"),
    [
        ("SETBIT lin 1 1; SETBIT lin 1 1; SETBIT lin 7 1; GET lin", ":0 :1 :0 $1 A"),
        ("SET lin c EXAT 4000000000; SETBIT lin 7 0; GET lin", "+OK :1 $1 b"),
        ("SET lin c EXAT 4000000000; SETBIT lin 7 0; EXPIRETIME lin", "+OK :1 :4000000000"),
        ("SETBIT lin 23 0; STRLEN lin", ":0 :3"),
        ("SET k A; GETBIT k 0; GETBIT k 1; GETBIT k 8; GETBIT x 0", "+OK :0 :1 :0 :0"),
        ("SET k abc; BITCOUNT k; BITCOUNT k -1 -1; BITCOUNT k -7 -8", "+OK :10 :4 :0"),
        ("BITCOUNT x; BITPOS x 0; BITPOS x 1", ":0 :0 :-1"),
        ("GETBIT k -1", BAD_OFFSET),
        ("SETBIT lin 4294967296 1", BAD_OFFSET),
        ("SETBIT lin 0 2", "-ERR bit is not an integer or out of range"),
        (
            "SETBIT lin 4294967295 1; EXISTS lin",
            "-ERR string exceeds maximum allowed size (proto-max-bulk-len) :0",
        ),
        ("BITCOUNT k 0; BITCOUNT k 0 1 WORD", "-ERR syntax error -ERR syntax error"),
        ("BITPOS k 2", "-ERR The bit argument must be 1 or 0."),
    ],
)
def test_replies_match_redis(commands: str, replies: str) -> None:
    assert MemoryGateway().pipeline(commands) == replies


def test_bitpos_finds_a_clear_bit_past_the_string_only_if_the_range_has_no_end() -> None:
    gateway = MemoryGateway()
    gateway.execute(gateway.session(), b"SET k \xff\xff")
    replies = gateway.pipeline("BITPOS k 0; BITPOS k 0 1; BITPOS k 0 2; BITPOS k 0 0 -1")
    assert replies == ":16 :16 :-1 :-1"


def test_setbit_needs_a_linearizable_key() -> None:
    gateway = MemoryGateway()
    assert "--linearizable" in gateway.pipeline("SETBIT k 0 1")
    assert not gateway.batch.objects


@given(st.binary(max_size=4), st.integers(0, 40), st.integers(0, 40))
def test_bit_ranges_agree_with_a_string_of_digits(value: bytes, first: int, last: int) -> None:
    gateway, digits = MemoryGateway(), "".join(f"{byte:08b}" for byte in value)
    gateway.send(gateway.session(), b"SET", b"k", value)
    span, end = f"{first} {last} BIT", last + 1
    assert gateway.pipeline(f"BITCOUNT k {span}; BITPOS k 0 {span}; BITPOS k 1 {span}").split() == [
        f":{digits.count('1', first, end)}",
        f":{digits.find('0', first, end)}",
        f":{digits.find('1', first, end)}",
    ]
