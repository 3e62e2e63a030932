"""Tests for the size of the client load log, and for lines that cannot be parsed."""

from pathlib import Path

import pytest

from kvctl.processes import client_load
from kvctl.processes.client_load import ClientLoad, append_row, parse_rows
from kvctl.processes.log_tail import read_lines

ROWS = [ClientLoad(at_ms, 1000, "3fa2c1d0", "bench") for at_ms in range(1000, 31_000, 1000)]


def test_the_log_keeps_the_newest_rows_in_three_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client_load, "FILE_BYTES_MAX", 400)
    path = tmp_path / "clients.jsonl"
    for row in ROWS:
        append_row(path, row)
    sizes = [file.stat().st_size for file in tmp_path.iterdir()]
    assert len(sizes) == 3 and max(sizes) <= 400
    kept = list(parse_rows(read_lines(path)))
    assert kept == ROWS[-len(kept) :]


def test_a_corrupt_line_is_skipped(tmp_path: Path) -> None:
    path = tmp_path / "clients.jsonl"
    append_row(path, ROWS[0])
    line = path.read_bytes()
    corrupt = [line[:20], b"\xff", line.replace(b":1000", b":-1")]
    assert list(parse_rows([*corrupt, line])) == ROWS[:1]
