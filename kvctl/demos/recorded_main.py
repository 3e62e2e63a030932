"""Run a kvctl command, and save its result documents to a file for the parent process.

Usage: `python -m kvctl.demos.recorded_main FILE ARGUMENT...`

The file is not created if another program replaces this process.
"""

import signal
import sys
from pathlib import Path

from kvctl.__main__ import main
from kvctl.terminal.output import recording

if __name__ == "__main__":
    # The parent stops a command with SIGINT, even if it ignores that signal itself.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    path = Path(sys.argv.pop(1))
    with recording() as documents:
        try:
            main()
        finally:
            path.write_bytes(b"\n".join(documents))
