"""Encoding and decoding of frames, which are lists of messages.

A frame is one ZeroMQ message:

    +---------+--------------------------------------------------------------+
    | version | msgpack: [sender, ring_epoch, [message, ...], clock] (peers) |
    | 1 byte  |          [message, ...]                            (clients) |
    +---------+--------------------------------------------------------------+

Clients and peers have separate versions. The client protocol is public and stays compatible. The
peer protocol can change freely, because all nodes of a cluster run one release.

Each message is a msgpack array that starts with an integer tag (see `peer_messages`). A single call
to a typed msgspec decoder decodes and validates an entire frame, so no later code handles unchecked
types.

Invalid input raises `MalformedFrameError`, whose `reason` is a label for metrics. Decoding hostile
input takes no more memory than the input itself, because msgspec checks every declared length
against the remaining bytes before it allocates. Nesting is bounded by the interpreter's recursion
limit, which raises `RecursionError` from C. The number of messages has a separate limit, because
the smallest message takes only three bytes.

Encoders and decoders are created once, because building one costs more than processing a frame. The
decoders that only nodes need are in `peer_frames`.
"""

from typing import TYPE_CHECKING, Annotated

import msgspec

from kvctl_node.config import FRAME_BYTES_MAX
from kvctl_node.errors import ProtocolError
from kvctl_node.protocol.client_messages import (
    MESSAGES_PER_FRAME_MAX,
    ClientReply,
    ClientRequest,
    PutsDone,
    ReplyMessage,
)

if TYPE_CHECKING:
    from kvctl_node.protocol.peer_messages import PeerFrame

PROTOCOL_VERSION = 5
"""The version of the frames between clients and nodes."""
PEER_PROTOCOL_VERSION = 8
"""The version of the frames between nodes. Raise it in a release that changes a peer message."""

REASONS = ("empty", "version", "oversized", "truncated", "unknown_message", "malformed")
"""All possible values of `MalformedFrameError.reason`."""

_CLIENT_VERSION_BYTE = bytes([PROTOCOL_VERSION])
_PEER_VERSION_BYTE = bytes([PEER_PROTOCOL_VERSION])
_COPY_BELOW_BYTES = 4096
"""Below about this size, copying a frame to strip its version byte is faster than a memoryview."""

_Replies = Annotated[list[ReplyMessage], msgspec.Meta(max_length=MESSAGES_PER_FRAME_MAX)]

_encode = msgspec.msgpack.Encoder().encode
_replies_decoder: msgspec.msgpack.Decoder[list[ReplyMessage]] = msgspec.msgpack.Decoder(_Replies)


class MalformedFrameError(ProtocolError):
    """The input is not a valid frame. `reason` is one of `REASONS`."""

    kind = "protocol"

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


def encode_frame(frame: PeerFrame | list[ClientRequest] | list[ReplyMessage]) -> bytes:
    """Encode a peer, request or reply frame of at most `MESSAGES_PER_FRAME_MAX` messages."""
    return (_CLIENT_VERSION_BYTE if type(frame) is list else _PEER_VERSION_BYTE) + _encode(frame)


def decode_replies(data: bytes) -> list[ReplyMessage]:
    """Decode a frame that a node sent to a client. Raises `MalformedFrameError`."""
    return decode(PROTOCOL_VERSION, _replies_decoder, data)


def decode_expanded_replies(data: bytes) -> list[ClientReply]:
    """Decode a reply frame, expanding combined replies into one reply per request."""
    replies: list[ClientReply] = []
    for message in decode_replies(data):
        if isinstance(message, PutsDone):
            replies += [
                msgspec.structs.replace(message.done, id=request_id) for request_id in message.ids
            ]
        else:
            replies.append(message)
    return replies


def decode[Frame](
    version: int,
    decoder: msgspec.msgpack.Decoder[Frame],
    data: bytes,
    bytes_max: int = FRAME_BYTES_MAX,
) -> Frame:
    """Check a frame's size and version, then decode and validate its payload.

    Raises `MalformedFrameError`.
    """
    size = len(data)
    if size > bytes_max:
        raise MalformedFrameError(
            "oversized", f"frame is too large: {size} bytes (the limit is {bytes_max})"
        )
    if not size or data[0] != version:
        raise _wrong_version(data, version)
    try:
        return decoder.decode(data[1:] if size < _COPY_BELOW_BYTES else memoryview(data)[1:])
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise _classify_error(error) from error


def _wrong_version(data: bytes, expected: int) -> MalformedFrameError:
    """Return the error for an empty frame or an unsupported protocol version."""
    if not data:
        return MalformedFrameError("empty", "frame is empty")
    return MalformedFrameError(
        "version",
        f"unsupported protocol version {data[0]} (this node uses version {expected})",
    )


def _classify_error(error: Exception) -> MalformedFrameError:
    """Convert a msgspec error to a `MalformedFrameError`, using its text to pick the reason."""
    text = str(error)
    if isinstance(error, msgspec.ValidationError):
        if text.startswith("Invalid value") and text.endswith("[0]`"):
            return MalformedFrameError("unknown_message", f"unknown message type: {text}")
        if "of length <=" in text:
            return MalformedFrameError("oversized", f"too many messages in one frame: {text}")
        return MalformedFrameError("malformed", f"malformed frame: {text}")
    if text == "Input data was truncated":
        return MalformedFrameError("truncated", "frame is truncated")
    return MalformedFrameError("malformed", f"malformed frame: {text}")
