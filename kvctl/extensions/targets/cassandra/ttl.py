"""Conversion between absolute expiry times and Cassandra's TTLs.

Cassandra adds a TTL to the current time rounded down to a second. Expiry times are rounded up to a
second, so that a value never expires early and never gets a TTL of 0, which means no expiry.
"""

import time

from kvctl_node.errors import InvalidRequestError

TTL_S_MAX = 20 * 365 * 86_400
PORTABLE_EXPIRY_MS_MAX = (2**31 - 2) * 1000
"""The last expiry, in January 2038, that the storage format of Cassandra 4 can represent."""
TTL_COLUMNS = "ttl(value), toUnixTimestamp(now())"
"""The CQL selectors for the arguments of `expiry_from_ttl`."""


def ttl_until(expires_ms: int) -> int | None:
    """Return the TTL in seconds that ends at `expires_ms`, or None if that time has passed.

    Raise `InvalidRequestError` if the TTL exceeds Cassandra's limit.
    """
    now_ms = int(time.time() * 1000)
    if expires_ms <= now_ms:
        return None
    ttl_s = -(-expires_ms // 1000) - now_ms // 1000
    if ttl_s > TTL_S_MAX:
        raise InvalidRequestError(
            f"the TTL of {ttl_s} seconds exceeds Cassandra's limit of 20 years",
            hint="use a shorter TTL, or store the value permanently",
        )
    return ttl_s


def expiry_from_ttl(ttl_s: int | None, read_at_ms: int) -> int | None:
    """Return the expiry of a cell that had `ttl_s` left at the server's time `read_at_ms`."""
    return None if ttl_s is None else (read_at_ms // 1000 + ttl_s) * 1000
