"""The host's boot ID, which distinguishes a host reboot from a process restart.

A commit that has not been synced survives a process crash but not a host crash. If the boot ID has
changed since the last commit and the node did not stop cleanly, such commits may be missing. The
node then retires its actors before it coordinates any request.
"""

import os
import sys
from pathlib import Path

_LINUX_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


def read_boot_id() -> str:
    """Return a string that stays the same until the host reboots.

    If the boot ID is unavailable, return a new random string on every call, because an unnecessary
    actor epoch is safer than a reused dot.
    """
    if sys.platform == "darwin":
        boot_id = _read_sysctl("kern.bootsessionuuid")
    else:
        try:
            boot_id = _LINUX_BOOT_ID.read_text("ascii").strip()
        except OSError:
            boot_id = ""
    return boot_id or f"unknown-{os.urandom(16).hex()}"


def _read_sysctl(name: str) -> str:
    """Return a kernel value from the `sysctl` command, or "" if the command fails.

    `subprocess` is imported here so that Linux, which reads a file instead, does not load it.
    """
    import subprocess

    try:
        result = subprocess.run(
            ["/usr/sbin/sysctl", "-n", name], capture_output=True, text=True, timeout=5, check=True
        )
    except OSError, subprocess.SubprocessError:
        return ""
    return result.stdout.strip()
