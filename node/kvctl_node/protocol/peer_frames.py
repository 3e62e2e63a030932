"""Decoders that only nodes need: peer frames and client requests.

`codec` describes the frame layout and has the functions that clients need. These decoders are
separate because building them takes several milliseconds, which would slow down every kvctl
command.
"""

from functools import partial
from typing import Annotated

import msgspec

from kvctl_node.protocol.client_messages import MESSAGES_PER_FRAME_MAX, ClientRequest
from kvctl_node.protocol.codec import PEER_PROTOCOL_VERSION, PROTOCOL_VERSION, decode
from kvctl_node.protocol.peer_messages import PeerFrame

_Requests = Annotated[list[ClientRequest], msgspec.Meta(max_length=MESSAGES_PER_FRAME_MAX)]

_requests_decoder: msgspec.msgpack.Decoder[list[ClientRequest]] = msgspec.msgpack.Decoder(_Requests)

decode_peer_frame = partial(decode, PEER_PROTOCOL_VERSION, msgspec.msgpack.Decoder(PeerFrame))
"""Decode a frame from a peer, given its bytes and an optional size limit."""
decode_requests = partial(decode, PROTOCOL_VERSION, _requests_decoder)
"""Decode a frame of requests from a client."""
