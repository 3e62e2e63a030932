"""The table and the explanation of anti-entropy exchanges, which `merkle` and `repair` print."""

from collections.abc import Iterable, Iterator, Sequence

from kvctl.cli.context import Invocation
from kvctl.errors import ExitCode
from kvctl.terminal.output import Columns, OutputFormat, Table
from kvctl.text.plural import pluralize
from kvctl_node.protocol.admin_messages import ComparisonRow

_FEW_KEYS = 5
_LEAF_COST_BYTES_MAX = 3000
"""The maximum cost of locating one differing leaf: 32 + 32 + 64 hashes plus the leaf's keys."""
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


def summarize_exchanges(rows: Sequence[ComparisonRow]) -> Iterator[str]:
    """Say which exchanges failed, what the others found, and the traffic that they saved."""
    finished = [row for row in rows if row.state != "interrupted"]
    if interrupted := len(rows) - len(finished):
        pairs = f"{interrupted} of {len(rows)} pairs of nodes" if len(rows) > 1 else "The nodes"
        yield f"{pairs} could not be compared."
    if finished:
        yield _describe_differences(finished, is_complete=not interrupted)
        yield _describe_traffic(finished)


def explain_exchanges(rows: Sequence[ComparisonRow]) -> Iterator[str]:
    yield "Two nodes compare Merkle trees, and descend only where the hashes differ."
    if any(map(_is_mostly_hashes, rows)):
        yield "Finding one differing leaf takes about 2 kB of hashes, however little data it holds."
    yield "See `kvctl help anti-entropy`."


def _is_mostly_hashes(row: ComparisonRow) -> bool:
    """Return True if an exchange spent most of its traffic on hashes.

    That is the case if it found only a few small keys, yet transferred more than a tenth of the
    bytes of a full copy.
    """
    few = 0 < row.keys_differing <= _FEW_KEYS
    small = row.bytes <= _LEAF_COST_BYTES_MAX * row.leaves_differing
    return few and small and row.bytes > row.full_copy_bytes / 10


def _describe_differences(rows: Sequence[ComparisonRow], *, is_complete: bool) -> str:
    """Describe the differences. Pairs are repaired concurrently, so one may fix another's keys."""
    differing = [row for row in rows if row.keys_differing]
    if len(rows) == 1:
        subject = f"{rows[0].a} and {rows[0].b}"
    else:
        pairs = f"{len(rows)} pairs of nodes" if is_complete else f"other {len(rows)} pairs"
        subject = f"{len(differing) or 'All'} of the {pairs}"
    if not differing:
        return f"{subject} are in sync."
    found = sum(row.keys_differing for row in differing)
    repaired = sum(row.keys_repaired for row in differing)
    keys = pluralize(found, "key") + (" in all" if len(differing) > 1 else "")
    if all(row.state != "repaired" for row in differing):
        return f"{subject} differ on {keys}; nothing was repaired."
    others = f"; concurrent repairs fixed {found - repaired:,}" if repaired < found else ""
    return f"{subject} differed on {keys}, and repaired {repaired:,}{others}."


def _describe_traffic(rows: Sequence[ComparisonRow]) -> str:
    sent, full = sum(row.bytes for row in rows), sum(row.full_copy_bytes for row in rows)
    if full <= sent:
        return f"That took {sent:,} bytes, no less than a full copy."
    saved = 1 - sent / full
    share = f"{saved:.1%}" if saved < 0.999 else "over 99.9%"  # Never round up to 100%.
    return f"That took {sent:,} bytes, {share} less than a full copy."
