"""The prefixes that `kvctl watch` is following, whose writes are exempt from event sampling.

Each watch registers by holding an exclusive `flock` on a file in `CLUSTER_DIR/watches` that
contains its prefix (`kvctl.cli.watch.registration`). Unlike a lease, a lock needs no renewal,
so it lasts while the watch is blocked on a full pipe, and ends however the process does.

Invariants:

1. A coordinator decides whether to record a write in the turn that acknowledges it, and writes the
   event before it sends the response. Once a node knows a prefix, every write that it acknowledges
   under that prefix is therefore in its event log, even if the write began earlier or the node is
   killed. An event that cannot be written leaves a gap in the sequence numbers, unless the node
   exits before it can write another.
2. A node reads the files after it has bound its sockets and before its first turn, then once per
   second, and on the `watches` admin command. A watch sends that command after it has registered,
   so a node either receives it or finds the file when it starts. The watch warns about any running
   node that does not confirm the prefix.
3. A `writes_skipped` event lists the prefixes that were watched during all the writes that it
   counts, because a node reports its pending count before it changes them. The log alone therefore
   shows whether a count can include a given prefix. An event without a list can include any.
4. A node deletes a file only while it holds a shared lock on it, and names are never reused. A
   watch that has its lock and finds the file still linked is therefore registered until it exits.
   It writes the prefix before it takes the lock, so a node never reads part of one.
5. A node that cannot read a file drops none of its prefixes.
"""

import fcntl
import logging
import math
from pathlib import Path

from kvctl_node.config.node_layout import WATCHES_FOLDER
from kvctl_node.ports import Instant
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.admin_messages import WATCHES, NoArguments, WatchesAnswer
from kvctl_node.runtime.slow_motion_lease import POLL_INTERVAL_S

logger = logging.getLogger(__name__)


class WatchedPrefixes:
    """A timer that passes the prefixes of the running watches to a node's outbox.

    It is due together with the poll for slow motion, so an idle node wakes no more often.
    """

    def __init__(self, cluster_directory: Path, outbox: Outbox) -> None:
        self._folder = cluster_directory / WATCHES_FOLDER
        self._outbox = outbox
        self._prefixes: set[str] = set()
        self._due_s = -math.inf

    def register(self, admin: AdminCommands) -> None:
        """Register the `watches` admin command."""
        admin.register(WATCHES, self.on_command)

    def on_command(self, arguments: NoArguments, now: Instant) -> WatchesAnswer:
        """Read the files now, instead of at the next poll."""
        self._refresh()
        return WatchesAnswer(tuple(sorted(self._prefixes)))

    def on_tick(self, now: Instant) -> None:
        """Read the files if a poll is due."""
        if now.monotonic_s >= self._due_s:
            self._refresh()
            self._due_s = now.monotonic_s + POLL_INTERVAL_S

    def next_s(self) -> float:
        """Return the monotonic time of the next poll."""
        return self._due_s

    def _refresh(self) -> None:
        try:
            paths = list(self._folder.iterdir())
        except FileNotFoundError:
            paths = []
        except OSError as error:
            logger.warning("cannot list %s: %s", self._folder, error.strerror)
            return
        prefixes = set()
        for path in paths:
            try:
                if (prefix := _read_or_delete(path)) is not None:
                    prefixes.add(prefix)
            except FileNotFoundError:
                continue  # Its watch or another node has just deleted it.
            except OSError as error:
                logger.warning("cannot check %s: %s", path, error.strerror)
                prefixes |= self._prefixes
        if prefixes != self._prefixes:
            self._prefixes = prefixes
            self._outbox.set_watched_prefixes(prefixes)


def _read_or_delete(path: Path) -> str | None:
    """Return the prefix in a locked file. Delete any other file, because its watch has exited."""
    with path.open("rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return file.read().decode("utf-8", "replace")
        path.unlink()
        return None
