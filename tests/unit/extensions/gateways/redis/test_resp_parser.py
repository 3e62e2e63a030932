"""Tests that the RESP parser handles any split of the stream and rejects malformed frames."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from kvctl.extensions.gateways.redis.resp_parser import (
    ARGUMENT_BYTES_MAX,
    ARGUMENTS_MAX,
    LINE_BYTES_MAX,
    UNAUTHENTICATED_ARGUMENTS_MAX,
    UNAUTHENTICATED_BYTES_MAX,
    FrameError,
    RespParser,
)

words = st.binary(max_size=12) | st.sampled_from((b"\r\n", b"$3\r\nfoo", b"*1\r\n", b"\r", b"\n"))
commands = st.lists(st.lists(words, min_size=1, max_size=18), max_size=4)


def encode_command(command: list[bytes]) -> bytes:
    return b"*%d\r\n" % len(command) + b"".join(b"$%d\r\n%b\r\n" % (len(w), w) for w in command)


def split_at(data: bytes, cuts: list[int]) -> list[bytes]:
    ends = sorted({cut % (len(data) + 1) for cut in cuts})
    return [data[a:b] for a, b in zip([0, *ends], [*ends, len(data)], strict=True) if a < b]


def read_all(parts: list[bytes], *, trusted: bool = True) -> list[list[bytes]]:
    parser = RespParser()
    parser.trusted = trusted
    return [command for part in parts for command in parser.read(part)]


@given(commands, st.lists(st.integers(0, 4000), max_size=6))
def test_commands_parse_the_same_however_the_stream_is_split(
    sent: list[list[bytes]], cuts: list[int]
) -> None:
    assert read_all(split_at(b"".join(map(encode_command, sent)), cuts)) == sent


@given(st.lists(st.binary(max_size=60) | st.builds(encode_command, st.lists(words, max_size=3))))
@example([b"*1\r\n$-1\r\n"])
@example([b"*-1\r\n"])
@example([b"*1\r\n$1_0\r\n0123456789\r\n"])
def test_arbitrary_input_is_parsed_buffered_or_rejected(parts: list[bytes]) -> None:
    """Only `FrameError` is raised, parsing terminates, and the split does not matter."""
    outcomes = []
    for cut in (parts, [b"".join(parts)], [bytes((byte,)) for byte in b"".join(parts)]):
        try:
            outcomes.append(read_all([part for part in cut if part]))
        except FrameError:
            outcomes.append([[b"refused"]])
    assert outcomes[0] == outcomes[1] == outcomes[2]


def test_inline_commands_are_parsed() -> None:
    assert read_all([b"PING\r\nGET  user:1\n", b"\r\n"]) == [[b"PING"], [b"GET", b"user:1"], []]


def test_quotes_and_escapes_are_parsed_as_in_redis() -> None:
    line = rb'''SET a "b c" 'it\'s \n' x"\x41\n\"\q" ""''' + b"\r\n"
    assert read_all([line]) == [[b"SET", b"a", b"b c", b"it's \\n", b'xA\n"q', b""]]


@pytest.mark.parametrize(
    ("stream", "reason"),
    [
        (b"POST / HTTP/1.1\r\n", "an HTTP request"),
        (b"Host: localhost:6379\r\n", "an HTTP request"),
        (b"*%d\r\n" % (ARGUMENTS_MAX + 1), "too many arguments .1048577"),
        (b"*1\r\n$%d\r\n" % (ARGUMENT_BYTES_MAX + 1), "too large .16777217 bytes"),
        (b'SET a "b\r\n', "unbalanced quotes"),
        (b"SET a 'b'c\r\n", "unbalanced quotes"),
        (b"*1\r\n+OK\r\n", "expected"),
        (b"*1\r\n$2\r\nabc\r\n", "longer than its declared length"),
        (b"*99999999999999", "not a number"),
        (b"*1\r\n$1_0\r\n0123456789\r\n", "not a number"),
        (b"x" * (LINE_BYTES_MAX + 1), "command is too long"),
    ],
)
def test_malformed_frame_is_rejected_with_a_reason(stream: bytes, reason: str) -> None:
    with pytest.raises(FrameError, match=reason):
        read_all([stream])


def test_unauthenticated_clients_have_lower_size_limits() -> None:
    for stream in (
        b"*%d\r\n" % (UNAUTHENTICATED_ARGUMENTS_MAX + 1),
        b"*1\r\n$%d\r\n" % (UNAUTHENTICATED_BYTES_MAX + 1),
    ):
        assert read_all([stream]) == []
        with pytest.raises(FrameError):
            read_all([stream], trusted=False)
