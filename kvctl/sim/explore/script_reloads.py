"""The scripts that clients are reloading, which a restart or a failover does not drop.

After NOSCRIPT, redis-py loads the script and repeats EVALSHA, but only once. A restart between
those two requests would thus fail every user of `register_script`, although that window opens only
once in a server's lifetime. The script survives instead, as if it had been loaded just afterward.
"""

from __future__ import annotations

from collections.abc import Hashable

from kvctl.gateway.redis.lua_interpreter import digest_of


class ScriptReloads:
    """The reloads of one run."""

    def __init__(self) -> None:
        self._missed: set[bytes] = set()
        """The digests that have had a NOSCRIPT reply."""
        self._open: dict[Hashable, bytes] = {}
        """The digest of each session whose latest command was a reload."""
        self._interrupted: set[bytes] = set()
        """The digests of closed sessions, whose clients may retry on a new connection."""

    @property
    def digests(self) -> set[bytes]:
        """The scripts that have been reloaded, but not yet called."""
        return {*self._open.values(), *self._interrupted}

    def on_reply(self, session: Hashable, words: list[bytes], reply: bytes) -> None:
        """Note a command that the server has executed or refused."""
        if words[0] in (b"EVALSHA", b"EVALSHA_RO") and len(words) > 1:
            digest = words[1].lower()
            if reply.startswith(b"-NOSCRIPT"):
                self._missed.add(digest)
            elif not reply.startswith(b"-LOADING"):
                self._interrupted.discard(digest)
        if words[0] != b"PING":  # A health check can precede the retry.
            self._open.pop(session, None)
        is_load = words[0] == b"SCRIPT" and len(words) == 3 and words[1].upper() == b"LOAD"
        if is_load and self._missed and (digest := digest_of(words[2])) in self._missed:
            self._open[session] = digest

    def on_disconnect(self, session: Hashable) -> None:
        if digest := self._open.pop(session, None):
            self._interrupted.add(digest)
