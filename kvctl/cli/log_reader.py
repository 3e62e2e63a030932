"""The options and the reader that `logs` and `events` share.

Each node writes its text log and its events to its own directory, so they remain readable while the
node is down. Lines from different nodes are merged by timestamp. `-f` follows the files across
restarts and log rotation.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from heapq import merge
from operator import itemgetter
from typing import Annotated, Any

from kvctl.cli.context import Invocation
from kvctl.cli.parameters import Between, Seconds
from kvctl.engine.protocols import NodeLogs
from kvctl.engine.roles import Logs
from kvctl.errors import ClusterNotFoundError
from kvctl.terminal.streams import sleep_while_stdout_open
from kvctl_node.errors import ConfigError, InvalidRequestError

POLL_INTERVAL_S = 0.2

Tail = Annotated[int | None, "-n", "--tail", "Show only the last N lines.", Between(0)]
Follow = Annotated[bool, "-f", "--follow", "Keep printing new lines as they are written.", Logs]
Since = Annotated[Seconds | None, "Maximum age of the lines to show, such as 5m.", Logs]
Line = tuple[Any, str, Any]
"""A (timestamp, node, content) tuple. Timestamps are comparable only within one kind of file."""


def read_lines(
    run: Invocation,
    files: NodeLogs,
    read: Callable[[Iterable[bytes], str], Iterator[Line]],
    begin: Any,
    *,
    tail: int | None,
    follow: bool,
) -> Iterator[Line]:
    """Yield the log lines written since `begin`.

    If `tail` is set, yield only that many of the most recent lines. If `follow` is set, keep
    yielding new lines as they are written.
    """

    def read_new_lines() -> Iterator[Line]:
        """Return the lines written since the previous call, merged by timestamp."""
        nodes = (read(file.new_lines(), name) for name, file in files.by_name.items())
        return merge(*nodes, key=itemgetter(0, 1))

    with closing(files):
        history = (line for line in read_new_lines() if line[0] >= begin)
        yield from history if tail is None else deque(history, maxlen=tail)
        while follow:
            sleep_while_stdout_open(POLL_INTERVAL_S)
            yield from read_new_lines()
            try:
                files.refresh_nodes()
            except ClusterNotFoundError:
                run.out.note("stopped following because the cluster was deleted")
                return
            except ConfigError, InvalidRequestError:
                continue  # A selected node has left the cluster, and its lines were already read.
