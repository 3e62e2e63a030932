"""Resolution of a conflict in favor of one of its versions.

A plain value is written again, with a context that covers all the siblings. A counter or a set is
left in place, and a tombstone supersedes only the other siblings. Rewriting a counter's total under
a new actor would be wrong: a concurrent increment keeps its own actor's whole subtotal, which would
then count twice.
"""

from kvctl.client.contract import KeyValueClient
from kvctl.client.results import GetResult, PutResult, Version


def keep_version(
    client: KeyValueClient, current: GetResult, kept: Version, *, via: str | None = None
) -> PutResult:
    """Supersede all siblings of `current` except `kept`, which keeps its type and expiry."""
    if kept.type != "value":
        return client.delete(current.key, context=current.context_except(kept.type), via=via)
    if kept.value is None:
        return client.delete(current.key, context=current.context, via=via)
    return client.put(
        current.key, kept.value, context=current.context, via=via, expires_ms=kept.expires_ms
    )
