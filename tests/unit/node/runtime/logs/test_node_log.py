"""Tests for the node log's format and its suppression of repeated messages."""

import logging
import re
from pathlib import Path

from kvctl_node.config.node_layout import LOG_FILE
from kvctl_node.runtime.logs.node_log import (
    REPEAT_INTERVAL_S,
    REPEATS_MAX,
    RepeatFilter,
    close_node_log,
    open_node_log,
)


def test_records_are_written_with_time_level_and_origin(tmp_path: Path) -> None:
    handler = open_node_log(tmp_path)
    logging.getLogger("kvctl_node.runtime.test").warning("port %d is %s", 7, "odd")
    close_node_log(handler)
    logging.getLogger("kvctl_node.runtime.test").warning("too late")
    assert re.fullmatch(
        r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z WARNING "
        r"kvctl_node\.runtime\.test: port 7 is odd\n",
        (tmp_path / LOG_FILE).read_text(),
    )


def test_last_repeat_before_suppression_carries_a_notice() -> None:
    limit = RepeatFilter()

    def emit(template: str, created_s: float) -> str:
        record = logging.LogRecord("x", logging.WARNING, "x.py", 1, template, (), None)
        record.created = created_s
        return record.getMessage() if limit.filter(record) else ""

    began_s = 100 * REPEAT_INTERVAL_S
    last = "bad (similar messages are temporarily suppressed)"
    expected = ["bad"] * (REPEATS_MAX - 1) + [last, "", ""]
    assert [emit("bad", began_s) for _ in expected] == expected
    assert emit("another", began_s) == "another"
    for created_s in (
        began_s + REPEAT_INTERVAL_S,
        5.0,
    ):  # The next interval, then a clock set back.
        assert emit("bad", created_s) == "bad"
