"""The memory use of this process, as reported by the operating system."""

import os
import resource
import sys
from pathlib import Path

_STATM = Path("/proc/self/statm")


def resident_bytes() -> int:
    """Return the resident set size, or its peak where only that is available (macOS)."""
    try:
        pages = int(_STATM.read_text("ascii").split()[1])
    except OSError, IndexError, ValueError:
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        # The unit differs: bytes on macOS, KiB elsewhere.
        return peak if sys.platform == "darwin" else peak * 1024
    return pages * os.sysconf("SC_PAGE_SIZE")
