"""The command line as a process of its own."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import Any


def start_kvctl(home: Path, *arguments: str, **options: Any) -> subprocess.Popen[str]:
    """It keeps all in this home, temporary clusters too. `options` are those of `Popen`."""
    environment = {**os.environ, "KVCTL_HOME": str(home), "TMPDIR": str(home)}
    for name in ("KVCTL_CLUSTER", "NO_COLOR"):
        environment.pop(name, None)
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    command = [sys.executable, "-m", "kvctl", *arguments]
    return subprocess.Popen(command, env=environment, text=True, **streams | options)
