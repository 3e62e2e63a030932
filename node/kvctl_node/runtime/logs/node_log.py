"""The human-readable `node.log` in the node's directory, written with the `logging` module.

The runtime and the storage engine log directly. The protocol core emits events instead, and
`notable_events` logs some of those. Messages are rate-limited per format string, so that a peer
that sends garbage cannot flood the log. The last message allowed in an interval notes that similar
ones are being suppressed. Unprintable characters are escaped, so a key cannot forge a log line.
"""

import logging
import time
from collections import Counter
from pathlib import Path

from kvctl_node.config.node_layout import LOG_FILE, RATE_LIMIT_NOTE
from kvctl_node.runtime.logs.rotating_file import RotatingFile

LOG_FILE_BYTES_MAX = 4 * 1024 * 1024
LOG_FILES_KEPT = 2
REPEAT_INTERVAL_S = 10.0
REPEATS_MAX = 5
LOGGER_NAME = "kvctl_node"
REPEAT_KEY = "repeat_key"
"""An optional record attribute that replaces the format string as the key of the rate limit."""


class RepeatFilter(logging.Filter):
    """A log filter that passes at most `REPEATS_MAX` records per format string and interval."""

    def __init__(self) -> None:
        super().__init__()
        self._interval = 0.0
        self._seen: Counter[object] = Counter()

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether to log this record."""
        key, interval = getattr(record, REPEAT_KEY, record.msg), record.created // REPEAT_INTERVAL_S
        if interval != self._interval:
            self._interval, self._seen = interval, Counter()
        self._seen[key] += 1
        if self._seen[key] == REPEATS_MAX:
            record.msg = f"{record.msg}{RATE_LIMIT_NOTE}"
        return self._seen[key] <= REPEATS_MAX


class RotatingFileHandler(logging.Handler):
    """A log handler that writes to a `RotatingFile`."""

    def __init__(self, file: RotatingFile) -> None:
        super().__init__()
        self._file = file

    def emit(self, record: logging.LogRecord) -> None:
        """Append one record, or drop it if the write fails, for example on a full disk."""
        try:
            self._file.append(_escape_unprintable(self.format(record)).encode() + b"\n")
        except OSError:
            return

    def close(self) -> None:
        self._file.close()
        super().close()


def _escape_unprintable(line: str) -> str:
    if line.isprintable():
        return line
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in line)


def open_node_log(directory: Path) -> logging.Handler:
    """Direct the `kvctl_node` logger to the node's log file, with timestamps in UTC."""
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
    """Detach and close the handler returned by `open_node_log`."""
    logging.getLogger(LOGGER_NAME).removeHandler(handler)
    handler.close()
