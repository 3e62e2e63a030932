"""Context tokens: opaque, checksummed causal contexts that are bound to a cluster and key.

A client sends back the token that it received from a read. A token that was truncated, altered or
taken from another key or cluster could supersede versions that the client never saw, so it is
rejected with `WrongContextError`. The checksum guards against accidents, not forgery: a client that
can write a key can overwrite it anyway.

    1 byte version | 8 bytes mmh3 of (cluster id, key, context) | the encoded context
"""

import base64
import binascii

import mmh3

from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import decode_context
from kvctl_node.errors import ProtocolError, WrongContextError

TOKEN_VERSION = 1
_CHECKSUM_BYTES = 8
_HINT = "use the context returned by the most recent get or put of this key"


def encode_token(context: bytes, *, cluster_id: str, key: bytes) -> bytes:
    """Wrap an encoded context in a token for a client."""
    return bytes((TOKEN_VERSION,)) + _checksum(context, cluster_id, key) + context


def decode_token(token: bytes, *, cluster_id: str, key: bytes) -> CausalContext:
    """Return the context that a token contains.

    Raises `WrongContextError` if the token is corrupt or belongs to another key or cluster.
    """
    if len(token) <= _CHECKSUM_BYTES or token[0] != TOKEN_VERSION:
        raise WrongContextError(
            "the causal context is malformed or comes from an incompatible kvctl version",
            hint=_HINT,
        )
    checksum, context = token[1 : 1 + _CHECKSUM_BYTES], token[1 + _CHECKSUM_BYTES :]
    if checksum != _checksum(context, cluster_id, key):
        raise WrongContextError(
            "the causal context is corrupt or belongs to another key or cluster", hint=_HINT
        )
    try:
        return decode_context(context)
    except ProtocolError as error:
        raise WrongContextError("the causal context is corrupt", hint=_HINT) from error


def token_to_text(token: bytes) -> str:
    """Encode a token as unpadded URL-safe base64, which is safe in shell arguments and JSON."""
    return base64.urlsafe_b64encode(token).rstrip(b"=").decode()


def token_from_text(text: str) -> bytes:
    """Decode the output of `token_to_text`. Raises `WrongContextError` if it is invalid."""
    try:
        return base64.urlsafe_b64decode(text.encode("ascii") + b"=" * (-len(text) % 4))
    except (binascii.Error, ValueError) as error:
        raise WrongContextError("invalid causal context: not valid base64", hint=_HINT) from error


def _checksum(context: bytes, cluster_id: str, key: bytes) -> bytes:
    bound = cluster_id.encode() + len(key).to_bytes(4, "big") + key + context
    return mmh3.mmh3_x64_128_digest(bound)[:_CHECKSUM_BYTES]
