"""Tests that the screen follows the window, whatever the environment says about its size."""

from pathlib import Path

import pytest

from tests.dashboard.end_to_end.terminal import Terminal


def wait_until_filled(terminal: Terminal, columns: int) -> None:
    def is_filled(text: str) -> bool:
        lines = text.split("\n")
        return "LIVE" in lines[0] and "q quit" in lines[-1] and max(map(len, lines)) == columns

    terminal.until(is_filled)


@pytest.mark.slow
def test_exported_columns_and_lines_do_not_pin_the_size(tmp_path: Path) -> None:
    environment = {"COLUMNS": "100", "LINES": "30", "KVCTL_HOME": str(tmp_path)}
    with Terminal(["lab"], columns=90, rows=26, environment=environment) as terminal:
        wait_until_filled(terminal, 90)
        for columns, rows in ((140, 40), (80, 24)):
            terminal.resize(columns, rows)
            wait_until_filled(terminal, columns)
