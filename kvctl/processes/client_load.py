"""The client load log, in which kvctl's own load generators report what their clients saw.

    {"type": "clients", "at_ms": 1763878461000, "duration_ms": 1000, "run": "3fa2c1d0",
     "source": "bench", "is_workload": true, "ok": 212, "rejected": 88, "p99_ms": 9.4,
     "reads": [150, 0], "writes": [62, 88], "stale": 0, "p50_ms": 1.2}

Each generator appends a row per second, from any process, and the dashboard follows the file.
Writers take no lock, so one that is suspended cannot block the others. Two of them may rotate the
file at the same moment, which is why two older files are kept.
"""

from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Annotated, Literal

import msgspec

from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.runtime.logs.rotating_file import RotatingFile

FILE_BYTES_MAX = 256 * 1024
FILES_KEPT = 2
ROW_INTERVAL_MS = 1000
SILENCE_MS = 3000
"""A generator that writes no row for longer than this was killed or suspended."""

LoadSource = Literal["bench", "T"]
"""`kvctl bench`, or the dashboard's background traffic."""
_Count = Annotated[int, msgspec.Meta(ge=0, lt=2**42)]
_Milliseconds = Annotated[float, msgspec.Meta(ge=0, lt=2**42)]


class Outcomes(msgspec.Struct, frozen=True, array_like=True):
    """The number of reads, or of writes, that succeeded and that failed."""

    ok: _Count
    failed: _Count

    def __add__(self, other: Outcomes) -> Outcomes:
        return Outcomes(self.ok + other.ok, self.failed + other.failed)


class ClientLoad(msgspec.Struct, frozen=True, tag="clients", omit_defaults=True):
    """The requests that one run of a generator completed in the interval that ends at `at_ms`.

    Recordings store these rows too. Add new fields with a default, and never rename a field.
    """

    at_ms: _Count
    duration_ms: Annotated[int, msgspec.Meta(gt=0, lt=2**32)]
    run: str
    source: LoadSource
    is_workload: bool = False
    """False while the run preloads, warms up, verifies or cleans up. Such a row has no counts."""
    is_last: bool = False
    ok: _Count = 0
    rejected: _Count = 0
    unknown: _Count = 0
    wrong: _Count = 0
    p99_ms: _Milliseconds | None = None
    oldest_waiting_ms: _Milliseconds | None = None
    reads: Outcomes | None = None
    """None if the row does not record it, and likewise for the remaining fields."""
    writes: Outcomes | None = None
    stale: _Count | None = None
    """The number of successful responses that were stale, which the quorums permitted."""
    p50_ms: _Milliseconds | None = None


def append_row(path: Path, row: ClientLoad) -> None:
    """Append a row to the log. Raises `OSError`."""
    with closing(RotatingFile(path, bytes_max=FILE_BYTES_MAX, files_kept=FILES_KEPT)) as file:
        file.append(msgspec.json.encode(row) + b"\n")


def parse_rows(lines: Iterable[bytes]) -> Iterator[ClientLoad]:
    """Yield the rows in `lines`. A corrupt line is skipped, which leaves its interval unknown."""
    for line in lines:
        with suppress(*DECODE_ERRORS):
            yield msgspec.json.decode(line, type=ClientLoad)


def may_have_lost_rows(path: Path) -> bool:
    """Return whether the log has been rotated so often that its oldest rows may be gone."""
    return path.with_name(f"{path.name}.{FILES_KEPT}").exists()
