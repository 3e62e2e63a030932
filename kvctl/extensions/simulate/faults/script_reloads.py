"""The scripts that clients are reloading, which a restart or a failover does not drop.

After NOSCRIPT, redis-py loads the script and repeats EVALSHA, but only once. A restart between
those two requests would thus fail every user of `register_script`, although that window opens only
once in a server's lifetime. The script survives instead, as if it had been loaded just afterward.
"""

from collections.abc import Collection, Hashable
from contextvars import ContextVar

calling_task: ContextVar[Hashable] = ContextVar("calling_task", default=None)
"""The asyncio task that sends a request. redis-py may hand the write itself to another task."""


class ScriptReloads:
    """The reloads of one run."""

    def __init__(self) -> None:
        self._missed: dict[Hashable, bytes] = {}

    @property
    def digests(self) -> Collection[bytes]:
        """The scripts whose callers have had a NOSCRIPT reply, and have not yet moved on."""
        return self._missed.values()

    def on_reply(self, caller: Hashable, words: list[bytes], reply: bytes) -> None:
        """Note a reply that reaches `caller`, which is a thread or one of its tasks."""
        if reply.startswith(b"-NOSCRIPT") and words[0].startswith(b"EVALSHA"):
            self._missed[caller] = words[1].lower()
        elif words[0] not in (b"SCRIPT", b"PING") and not reply.startswith(b"-LOADING"):
            self._missed.pop(caller, None)  # A PING may be a health check before the retry.
