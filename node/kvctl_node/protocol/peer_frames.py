"""Frames that only nodes decode: those of other nodes, and the requests of clients.

`codec` says how they are laid out, and has what clients need. To build these decoders takes some
milliseconds, which every command of kvctl would pay for.
"""

from __future__ import annotations

from functools import partial
from typing import Annotated

import msgspec

from kvctl_node.protocol.client_messages import MESSAGES_PER_FRAME_MAX, ClientRequest
from kvctl_node.protocol.codec import decode
from kvctl_node.protocol.peer_messages import PeerFrame

_Requests = Annotated[list[ClientRequest], msgspec.Meta(max_length=MESSAGES_PER_FRAME_MAX)]

_requests_decoder: msgspec.msgpack.Decoder[list[ClientRequest]] = msgspec.msgpack.Decoder(_Requests)

decode_peer_frame = partial(decode, msgspec.msgpack.Decoder(PeerFrame))
"""Another node's frame, of bytes and perhaps their limit."""
decode_requests = partial(decode, _requests_decoder)
"""A client's frame."""
