"""The table of anti-entropy exchanges, which `merkle` and `repair` print."""

from collections.abc import Iterable

from kvctl.cli.context import Invocation
from kvctl.errors import ExitCode
from kvctl.terminal.output import Columns, OutputFormat, Table
from kvctl_node.protocol.admin_messages import ComparisonRow

EXCHANGE_COLUMNS: Columns = {
    "A": "a",
    "B": "b",
    ">RANGES": "partitions",
    ">LEAVES DIFFER": "leaves_differing",
    ">KEYS DIFFER": "keys_differing",
    ">REPAIRED": "keys_repaired",
    ">BYTES": "bytes",
    ">FULL COPY": "full_copy_bytes",
    "STATE": "state",
    "LEVEL": "level",
}


def exchange_table(run: Invocation, rows: Iterable[ComparisonRow]) -> Table:
    """Return a table with one row per pair of nodes.

    To save width, the `table` format omits the LEVEL column unless an exchange is unfinished.
    """
    rows, columns = list(rows), dict(EXCHANGE_COLUMNS)
    if run.out.format is OutputFormat.TABLE and all(row.level in ("", "done") for row in rows):
        del columns["LEVEL"]
    return Table.from_items(rows, columns)


def warn_if_interrupted(run: Invocation, rows: Iterable[ComparisonRow]) -> ExitCode:
    interrupted = [row for row in rows if row.state == "interrupted"]
    for row in interrupted:
        run.out.warn(f"comparison of {row.a} and {row.b} was interrupted: {row.reason}")
    return ExitCode.NO if interrupted else ExitCode.DONE
