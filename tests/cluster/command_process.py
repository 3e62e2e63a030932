"""A helper that runs the CLI in a subprocess."""

import os
import subprocess
import sys
from pathlib import Path
from typing import Any


def start_kvctl(home: Path, *arguments: str, **options: Any) -> subprocess.Popen[str]:
    """Start kvctl with all files, including temporary clusters, under `home`.

    `options` are passed to `Popen`.
    """
    environment = {**os.environ, "KVCTL_HOME": str(home), "TMPDIR": str(home)}
    environment.pop("KVCTL_CLUSTER", None)
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    command = [sys.executable, "-m", "kvctl", *arguments]
    return subprocess.Popen(command, env=environment, text=True, **streams | options)
