"""The log of a node, for people: `node.log` in its directory, through the standard library.

Only the process around the core logs; what happens inside the store is told by events. A peer that
sends rubbish must not push everything else out with complaints. So only a few messages of one
template are written per interval, and the last of them says so.
"""

from __future__ import annotations

import logging
import time
from collections import Counter
from pathlib import Path

from kvctl_node.config.node_layout import LOG_FILE
from kvctl_node.runtime.logs.rotating_file import RotatingFile

LOG_FILE_BYTES_MAX = 4 * 1024 * 1024
LOG_FILES_KEPT = 2
REPEAT_INTERVAL_S = 10.0
REPEATS_MAX = 5
LOGGER_NAME = "kvctl_node"


class RepeatFilter(logging.Filter):
    """Lets the first `REPEATS_MAX` records of one template pass in each interval."""

    def __init__(self) -> None:
        super().__init__()
        self._interval = 0.0
        self._seen: Counter[object] = Counter()

    def filter(self, record: logging.LogRecord) -> bool:
        """Whether this record is written."""
        template, interval = record.msg, record.created // REPEAT_INTERVAL_S
        if interval != self._interval:
            self._interval, self._seen = interval, Counter()
        self._seen[template] += 1
        if self._seen[template] == REPEATS_MAX:
            record.msg = f"{template} (similar messages are temporarily suppressed)"
        return self._seen[template] <= REPEATS_MAX


class RotatingFileHandler(logging.Handler):
    """Writes log records to a `RotatingFile`, as the events are written."""

    def __init__(self, file: RotatingFile) -> None:
        super().__init__()
        self._file = file

    def emit(self, record: logging.LogRecord) -> None:
        """Append one record; a full disk loses it."""
        try:
            self._file.append(self.format(record).encode("utf-8", "replace") + b"\n")
        except OSError:
            return

    def close(self) -> None:
        """Release the file."""
        self._file.close()
        super().close()


def open_node_log(directory: Path) -> logging.Handler:
    """Send everything under the logger `node` to the node's log file, stamped in UTC."""
    handler = RotatingFileHandler(
        RotatingFile(directory / LOG_FILE, bytes_max=LOG_FILE_BYTES_MAX, files_kept=LOG_FILES_KEPT)
    )
    formatter = logging.Formatter(
        "%(asctime)s.%(msecs)03dZ %(levelname)s %(name)s: %(message)s",
        datefmt="%Y-%m-%dT%H:%M:%S",
    )
    formatter.converter = time.gmtime
    handler.setFormatter(formatter)
    handler.addFilter(RepeatFilter())
    logger = logging.getLogger(LOGGER_NAME)
    logger.setLevel(logging.INFO)
    logger.propagate = False
    logger.addHandler(handler)
    return handler


def close_node_log(handler: logging.Handler) -> None:
    """Undo `open_node_log`."""
    logging.getLogger(LOGGER_NAME).removeHandler(handler)
    handler.close()
