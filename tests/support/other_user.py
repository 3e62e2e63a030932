"""Connections of a second local user, which only root can make."""

import os
import socket
import sys

import pytest

NOBODY = 65534
linux_only = pytest.mark.skipif(sys.platform != "linux", reason="peer authentication needs Linux")


def connect_as_other_user(port: int, host: str = "127.0.0.1") -> socket.socket:
    """Return a connection whose socket belongs to `nobody`, or skip the test."""
    if os.geteuid() != 0:
        pytest.skip("only root can act as another user")
    os.seteuid(NOBODY)
    try:
        return socket.create_connection((host, port), timeout=60)
    finally:
        os.seteuid(0)
