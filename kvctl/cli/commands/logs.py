"""`kvctl logs`: print the nodes' text logs."""

import time
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.log_reader import Follow, Line, Since, Tail, read_lines
from kvctl.cli.options import known_nodes
from kvctl.cli.parameters import Names
from kvctl.cli.registration import command
from kvctl.engine.roles import Logs
from kvctl.processes.logs import STAMP_LENGTH, with_timestamps
from kvctl.terminal.output import escape_line


@command("logs", needs=Logs)
def logs(
    run: Invocation,
    nodes: Annotated[Names, "NODE", "Nodes to show (default: all).", known_nodes] = (),
    *,
    follow: Follow = False,
    tail: Tail = None,
    since: Since = None,
) -> None:
    """Print node logs in chronological order.

    Timestamps are in the local time zone, or in UTC with -o json.

    Examples:
      kvctl logs
      kvctl logs n1 n2 -f
      kvctl logs --tail 20
      kvctl logs --since 5m
    """
    files = Logs.of(run.engine).logs(*nodes)
    width = max(len(name) for name in files.by_name)
    begin = ""
    if since is not None:
        begin = datetime.fromtimestamp(time.time() - since, UTC).isoformat(timespec="milliseconds")

    def read(lines: Iterable[bytes], node: str) -> Iterator[Line]:
        return ((at, node, text) for at, text in with_timestamps(lines))

    for at, node, line in read_lines(run, files, read, begin, tail=tail, follow=follow):
        text = escape_line(line)
        if run.out.is_json:
            run.out.json_line({"node": node, "at": at, "line": text})
        else:
            run.out.wrapped_line(f"{node:<{width}}  {localize_timestamp(text)}")
    run.out.end_items()


def localize_timestamp(text: str) -> str:
    """Convert a log line's timestamp to the local time zone, including the UTC offset."""
    try:
        at = datetime.fromisoformat(text[:STAMP_LENGTH]).astimezone()
    except ValueError:
        return text  # A line without a timestamp continues the previous line.
    if not at.utcoffset():
        return text
    return at.isoformat(timespec="milliseconds") + text[STAMP_LENGTH:]
