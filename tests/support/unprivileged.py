"""Making file permissions apply to a test, even if it runs as root."""

import ctypes
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

_PR_GET_SECUREBITS, _PR_SET_SECUREBITS = 27, 28
_SECBIT_NOROOT, _SECBIT_NO_SETUID_FIXUP = 1 << 0, 1 << 2
_CAP_DAC_OVERRIDE, _CAP_DAC_READ_SEARCH = 1 << 1, 1 << 2
_CAPABILITY_VERSION_3 = 0x20080522


@contextmanager
def file_permissions_enforced() -> Iterator[None]:
    """Suspend root's right to ignore permissions, in this thread and the processes it starts.

    See capabilities(7). The secure bits keep exec(2) and access(2) from restoring that right.
    """
    if os.geteuid() != 0:
        yield
        return
    if sys.platform != "linux":
        pytest.skip("root can suspend its privileges only on Linux")
    libc = ctypes.CDLL(None)
    header, sets = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION_3, 0), (ctypes.c_uint32 * 6)()
    assert libc.capget(header, sets) == 0
    effective, bits = sets[0], libc.prctl(_PR_GET_SECUREBITS)
    stricter = bits | _SECBIT_NOROOT | _SECBIT_NO_SETUID_FIXUP
    assert libc.prctl(_PR_SET_SECUREBITS, ctypes.c_ulong(stricter)) == 0, "needs CAP_SETPCAP"
    try:
        sets[0] &= ~(_CAP_DAC_OVERRIDE | _CAP_DAC_READ_SEARCH)
        assert libc.capset(header, sets) == 0
        yield
    finally:
        sets[0] = effective
        libc.capset(header, sets)
        libc.prctl(_PR_SET_SECUREBITS, ctypes.c_ulong(bits))


@contextmanager
def inaccessible(directory: Path) -> Iterator[None]:
    """Deny all access to a directory, as if it were another user's."""
    mode = directory.stat().st_mode
    directory.chmod(0)
    try:
        with file_permissions_enforced():
            yield
    finally:
        directory.chmod(mode)
