"""Tests for decoding status snapshots that are malformed or come from other versions."""

from typing import Any

import msgspec
import pytest

from kvctl_node.protocol.client_messages import StatusDone
from kvctl_node.protocol.codec import (
    PROTOCOL_VERSION,
    MalformedFrameError,
    decode_replies,
    encode_frame,
)
from kvctl_node.protocol.status import NodeSnapshot, TransportSnapshot

STATUS_TAG = 37


def decode_snapshot(snapshot: Any) -> NodeSnapshot:
    """Decode a status reply that carries the given raw snapshot."""
    frame = bytes([PROTOCOL_VERSION]) + msgspec.msgpack.encode([[STATUS_TAG, 1, snapshot]])
    [reply] = decode_replies(frame)
    assert isinstance(reply, StatusDone)
    return reply.snapshot


def test_missing_and_unknown_fields_are_tolerated() -> None:
    raw = {"keys": 7, "tomorrow": [1, {"a": 2}], "transport": {"delayed_frames": 3, "moons": 2}}
    assert decode_snapshot(raw) == NodeSnapshot(
        keys=7, transport=TransportSnapshot(delayed_frames=3)
    )
    [[tag, _, sent]] = msgspec.msgpack.decode(
        encode_frame([StatusDone(1, decode_snapshot(raw))])[1:]
    )
    assert (tag, sent["keys"]) == (STATUS_TAG, 7), "the snapshot is a map keyed by field name"


@pytest.mark.parametrize("said", [{"keys": "seven"}, {"peers": {"n2": True}}, [1, 2], None])
def test_malformed_snapshot_error_names_the_path(said: Any) -> None:
    with pytest.raises(MalformedFrameError, match=r"Expected .*\$"):
        decode_snapshot(said)
