"""Frames: lists of messages as bytes, and back.

A frame is one ZeroMQ message:

    +---------+------------------------------------------------------------+
    | version | msgpack: [sender, ring_epoch, [message, ...], clock] (peers)|
    | 1 byte  |          [message, ...]                             (clients)|
    +---------+------------------------------------------------------------+

and a message is a msgpack array headed by its integer tag (see `peer_messages`). One call of a
typed msgspec decoder decodes and validates a whole frame; nothing past it handles unchecked types.

Bytes that are not a valid frame raise `MalformedFrameError`, whose `reason` is a word for counting.
Decoding hostile input takes no more memory than the input itself. Before it allocates, msgspec
compares every announced length with the bytes that are left. Nesting ends at the interpreter's
recursion limit (in C, as a `RecursionError`). The number of messages has a limit of its own, since
the smallest takes three bytes.

Encoders and decoders are made once: building one costs more than a frame. Those that only nodes
need are in `peer_frames`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, TypeVar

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

REASONS = ("empty", "version", "oversized", "truncated", "unknown_message", "malformed")
"""Every `MalformedFrameError.reason`."""

_VERSION_BYTE = bytes([PROTOCOL_VERSION])
_COPY_BELOW_BYTES = 4096
"""Dropping the version byte by copying beats making a memoryview up to about this size."""

_Frame = TypeVar("_Frame")
_Replies = Annotated[list[ReplyMessage], msgspec.Meta(max_length=MESSAGES_PER_FRAME_MAX)]

_encode = msgspec.msgpack.Encoder().encode
_replies_decoder: msgspec.msgpack.Decoder[list[ReplyMessage]] = msgspec.msgpack.Decoder(_Replies)


class MalformedFrameError(ProtocolError):
    """Bytes that are not a frame; `reason` is one of `REASONS`."""

    kind = "protocol"

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


def encode_frame(frame: PeerFrame | list[ClientRequest] | list[ReplyMessage]) -> bytes:
    """What a node tells another, a client asks, or a node answers it; at most
    `MESSAGES_PER_FRAME_MAX` messages."""
    return _VERSION_BYTE + _encode(frame)


def decode_replies(data: bytes) -> list[ReplyMessage]:
    """A node's frame to a client. Raises `MalformedFrameError`."""
    return decode(_replies_decoder, data)


def decode_each_reply(data: bytes) -> list[ClientReply]:
    """As `decode_replies`, but with a reply of its own for each request."""
    each: list[ClientReply] = []
    for message in decode_replies(data):
        if isinstance(message, PutsDone):
            each += [msgspec.structs.replace(message.done, id=number) for number in message.ids]
        else:
            each.append(message)
    return each


def decode(
    decoder: msgspec.msgpack.Decoder[_Frame], data: bytes, bytes_max: int = FRAME_BYTES_MAX
) -> _Frame:
    """Check size and version, then decode and validate everything after the version byte.

    Raises `MalformedFrameError`.
    """
    size = len(data)
    if size > bytes_max:
        raise MalformedFrameError(
            "oversized", f"frame is too large: {size} bytes (the limit is {bytes_max})"
        )
    if not size or data[0] != PROTOCOL_VERSION:
        raise _wrong_version(data)
    try:
        return decoder.decode(data[1:] if size < _COPY_BELOW_BYTES else memoryview(data)[1:])
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise _malformed(error) from error


def _wrong_version(data: bytes) -> MalformedFrameError:
    """The error for a frame whose first byte is not ours."""
    if not data:
        return MalformedFrameError("empty", "frame is empty")
    return MalformedFrameError(
        "version",
        f"unsupported protocol version {data[0]} (this node uses version {PROTOCOL_VERSION})",
    )


def _malformed(error: Exception) -> MalformedFrameError:
    """Sort msgspec's complaints into reasons. Only the wording tells some of them apart."""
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
