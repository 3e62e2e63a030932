"""Tests that every message round-trips and that invalid bytes raise only a classified error."""

import re
import types
import typing
from collections.abc import Callable

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvctl_node import protocol
from kvctl_node.protocol import client_messages as client
from kvctl_node.protocol import peer_messages as peer
from kvctl_node.protocol.client_messages import (
    MESSAGES_PER_FRAME_MAX,
    AdminDone,
    ClientDescribe,
    ClientGet,
    Description,
    PutsDone,
)
from kvctl_node.protocol.codec import (
    PEER_PROTOCOL_VERSION,
    PROTOCOL_VERSION,
    REASONS,
    MalformedFrameError,
    decode_expanded_replies,
    decode_replies,
    encode_frame,
)
from kvctl_node.protocol.peer_frames import decode_peer_frame, decode_requests
from kvctl_node.protocol.peer_messages import PeerFrame, Ping, ReplicaPutAck
from tests.support.long_tests import example_count, sizes

Decode = Callable[[bytes], object]
Kind = type[msgspec.Struct]

REQUESTS: tuple[Kind, ...] = typing.get_args(client.ClientRequest)
REPLIES: tuple[Kind, ...] = typing.get_args(client.ReplyMessage)
PEER_MESSAGES: tuple[Kind, ...] = typing.get_args(peer.PeerMessage)
DECODERS = (decode_peer_frame, decode_requests, decode_replies)
VERSION = bytes([PROTOCOL_VERSION])
PEER_VERSION = bytes([PEER_PROTOCOL_VERSION])

TEXTS = st.text(max_size=12)
BLOBS = st.binary(max_size=40)
SIMPLE: dict[object, st.SearchStrategy[object]] = {
    int: st.integers(min_value=-(2**63), max_value=2**64 - 1),
    bytes: BLOBS,
    str: TEXTS,
    bool: st.booleans(),
    float: st.floats(allow_nan=False),
    type(None): st.none(),
    typing.Any: st.recursive(
        st.none() | st.booleans() | st.integers(-(2**63), 2**63 - 1) | TEXTS | BLOBS,
        lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXTS, inner, max_size=3),
        max_leaves=6,
    ),
}


def strategy_for(annotation: object) -> st.SearchStrategy[object]:
    """Return a Hypothesis strategy for a message field with this type annotation."""
    if annotation in SIMPLE:
        return SIMPLE[annotation]
    origin, parameters = typing.get_origin(annotation), typing.get_args(annotation)
    if origin in (typing.Union, types.UnionType):
        return st.one_of([strategy_for(parameter) for parameter in parameters])
    if origin is typing.Annotated:
        assert parameters[0] is int
        return st.integers(parameters[1].ge, parameters[1].le)
    if origin is dict:
        return st.dictionaries(strategy_for(parameters[0]), strategy_for(parameters[1]), max_size=3)
    if origin is list:
        return st.lists(strategy_for(parameters[0]), max_size=4)
    if origin is tuple and parameters[-1] is Ellipsis:
        return st.lists(strategy_for(parameters[0]), max_size=4).map(tuple)
    if origin is tuple:
        return st.tuples(*[strategy_for(parameter) for parameter in parameters])
    assert isinstance(annotation, type) and issubclass(annotation, msgspec.Struct), annotation
    hints = typing.get_type_hints(annotation, include_extras=True)
    fields = {name: strategy_for(hints[name]) for name in annotation.__struct_fields__}
    return st.builds(annotation, **fields)


def message_lists(kinds: tuple[Kind, ...]) -> st.SearchStrategy[list]:
    return st.lists(st.one_of([strategy_for(kind) for kind in kinds]), max_size=4)


def encode_as_peer(messages: list) -> bytes:
    return encode_frame(PeerFrame("n1", 7, messages))


# ------------------------------------------------------------------ round trips


@pytest.mark.slow
@pytest.mark.parametrize(
    "kind", [*REQUESTS, *REPLIES, *PEER_MESSAGES], ids=lambda kind: kind.__name__
)
def test_every_message_type_round_trips(kind: Kind) -> None:
    @settings(max_examples=example_count(6, long=15))
    @given(strategy_for(kind))
    def check(message: object) -> None:
        if kind in REQUESTS:
            decoded = decode_requests(encode_frame([message]))
        elif kind in REPLIES:
            decoded = decode_replies(encode_frame([message]))
        else:
            decoded = decode_peer_frame(encode_as_peer([message])).messages
        assert (decoded, type(decoded[0])) == ([message], kind)

    check()


def test_protocol_docstring_lists_every_peer_message() -> None:
    named = set(re.findall(r"\b[A-Z]\w+", protocol.__doc__ or ""))
    assert {kind.__name__ for kind in typing.get_args(peer.PeerMessage)} - named == set()


def test_frame_above_copy_threshold_round_trips() -> None:
    for size in (1, 100_000):
        requests = [ClientGet(1, b"k" * size, 2)]
        assert decode_requests(encode_frame(requests)) == requests


def test_frame_encoding_is_stable() -> None:
    frame = PeerFrame("n1", 1, [ReplicaPutAck(5, [6])])
    assert encode_frame(frame) == PEER_VERSION + b"\x94\xa2n1\x01\x91\x93\x42\x05\x91\x06\xc4\x00"
    assert encode_frame([ClientDescribe(1)]) == b"\x05\x91\x92\x04\x01"
    tags = [kind.__struct_config__.tag for kind in (*REQUESTS, *REPLIES, *PEER_MESSAGES)]
    assert len(set(tags)) == len(tags), "message tags must be unique"


@pytest.mark.ci
@pytest.mark.slow
@given(message_lists(REPLIES))
def test_batched_replies_expand_to_one_per_request(replies: list) -> None:
    expected = []
    for message in replies:
        if isinstance(message, PutsDone):
            expected += [
                msgspec.structs.replace(message.done, id=request_id) for request_id in message.ids
            ]
        else:
            expected.append(message)
    assert decode_expanded_replies(encode_frame(replies)) == expected


# ------------------------------------------------------------------ malformed frames

MANY = MESSAGES_PER_FRAME_MAX
NESTED = b"\x91" * 1_000_000


@pytest.mark.parametrize(
    ("decode", "data", "reason"),
    [
        *((decode, b"", "empty") for decode in DECODERS),
        *(
            (decode, bytes([value]) + b"\x90", "version")
            for decode in DECODERS
            for value in (4, 99)
        ),
        (decode_peer_frame, VERSION + encode_as_peer([])[1:], "version"),
        (decode_requests, PEER_VERSION + b"\x90", "version"),
        (decode_requests, VERSION + b"\x91\x92\x63\x01", "unknown_message"),
        (decode_peer_frame, PEER_VERSION + b"\x93\xa2n1\x00\x91\x92\x63\x01", "unknown_message"),
        (decode_requests, VERSION + b"\x91\x92\x04\xa1x", "malformed"),
        (
            decode_requests,
            encode_frame([Description(1, "id", "n1", b"", (3, 2, 2, "strict"), {})]),
            "unknown_message",
        ),
        (decode_peer_frame, encode_as_peer([Ping(1, 1, 2, "uuid")])[:-3], "truncated"),
        (decode_requests, encode_frame([ClientDescribe(1)]) + b"\x00", "malformed"),
        (lambda data: decode_requests(data, 99), b"\xff" * 100, "oversized"),
        (decode_requests, encode_frame([ClientDescribe(1)] * (MANY + 1)), "oversized"),
        (decode_peer_frame, encode_as_peer([ReplicaPutAck(1)] * (MANY + 1)), "oversized"),
        (decode_peer_frame, PEER_VERSION + b"\x93\xa2\xff\xfe\x00\x90", "malformed"),
        (decode_replies, encode_frame([AdminDone(1, {"a": None})])[:-1] + NESTED, "malformed"),
        # Nesting is also limited in skipped fields.
        (decode_peer_frame, PEER_VERSION + b"\x94\xa2n1\x00\x90" + NESTED, "malformed"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_malformed_frame_is_rejected_with_reason(decode: Decode, data: bytes, reason: str) -> None:
    with pytest.raises(MalformedFrameError) as caught:
        decode(data)
    assert caught.value.reason == reason
    assert caught.value.message[0].islower() and not caught.value.message.endswith(".")


def test_frame_with_maximum_message_count_is_accepted() -> None:
    assert len(decode_requests(encode_frame([ClientDescribe(1)] * MANY))) == MANY


@pytest.mark.parametrize(
    "header", [b"\xdd", b"\xdf", b"\xc6", b"\xdb"], ids=lambda value: value.hex()
)
@pytest.mark.parametrize(
    "place",
    [
        VERSION,
        PEER_VERSION,
        PEER_VERSION + b"\x93\xa2n1\x00",
        PEER_VERSION + b"\x93\xa2n1\x00\x91\x95\x47\x01",
        VERSION + b"\x91\x93\x25\x01",
        VERSION + b"\x91\x93\x25\x01\x81\xa1a",
    ],
    ids=["frame", "peer frame", "messages", "entries", "snapshot", "inside a snapshot"],
)
def test_declared_length_does_not_drive_allocation(header: bytes, place: bytes) -> None:
    tracemalloc = pytest.importorskip("tracemalloc")
    for decode in DECODERS:
        tracemalloc.start()
        try:
            with pytest.raises(MalformedFrameError):
                decode(place + header + b"\x7f\xff\xff\xff")
            _now, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        assert peak < 1_000_000


@pytest.mark.ci
@pytest.mark.slow
@pytest.mark.hypothesis
@pytest.mark.parametrize("examples", sizes(100, long=400))
def test_fuzzed_frames_raise_only_malformed_frame_error(examples: int) -> None:
    @settings(max_examples=examples)
    @given(
        st.one_of(
            st.binary(max_size=200).map(lambda data: VERSION + data),
            st.binary(max_size=200).map(lambda data: PEER_VERSION + data),
            message_lists(PEER_MESSAGES).map(encode_as_peer),
            message_lists(REQUESTS).map(encode_frame),
            message_lists(REPLIES).map(encode_frame),
        ),
        st.lists(st.tuples(st.integers(0, 10_000), st.integers(0, 255)), max_size=6),
        st.binary(max_size=8),
        st.integers(0, 10_000),
    )
    def check(frame: bytes, changes: list[tuple[int, int]], inserted: bytes, place: int) -> None:
        data = bytearray(frame)
        for position, value in changes:
            data[position % len(data)] = value
        cut = place % len(data)
        for mutated in (data, data[:cut], data[:cut] + inserted + data[cut:]):
            for decode in DECODERS:
                try:
                    decode(bytes(mutated))
                except MalformedFrameError as error:
                    assert error.reason in REASONS

    check()
