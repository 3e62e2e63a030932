"""Helpers that extract results from client replies."""

from kvctl_node.causality.context_token import encode_token
from kvctl_node.causality.dvvset import decode_object, encode_context
from kvctl_node.protocol.client_messages import Failed, GetDone


def values(reply):
    """Return the values of a get reply as text, excluding tombstones."""
    assert isinstance(reply, GetDone), reply
    if not reply.content:
        return []
    return [s.value.decode() for s in decode_object(reply.content).siblings if s.value is not None]


def failure_kind(reply):
    """Assert that the reply is a failure and return its kind."""
    assert isinstance(reply, Failed), reply
    return reply.kind


def context_token(cluster, key, reply):
    """Return the context token that a client would send after this get or put reply."""
    if isinstance(reply, GetDone):
        context = encode_context(decode_object(reply.content).context)
    else:
        context = reply.context
    return encode_token(context, cluster_id=cluster.config.cluster_id, key=key.encode())
