"""Tests that emulate the differences of macOS and Windows."""

import os
import select
import subprocess
import sys
from unittest import mock

import pytest

from kvctl.terminal.streams import ReaderGoneError, sleep_while_stdout_open

ON_WINDOWS = """
import sys
import pytest
sys.modules.update(fcntl=None, termios=None, resource=None)
import kvctl.extensions.pytest_plugin.plugin  # pytest loads it in every project.
from kvctl.__main__ import main
sys.platform = "win32"
main()
"""


def test_windows_users_are_pointed_to_wsl():
    command = [sys.executable, "-c", ON_WINDOWS, "up"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (result.returncode, "WSL 2" in result.stderr) == (2, True), result.stderr


def test_a_closed_pipe_is_noticed_if_poll_ignores_an_empty_mask():
    real = select.poll()
    as_on_macos = mock.Mock(poll=real.poll)
    as_on_macos.register = lambda descriptor, mask: mask and real.register(descriptor, mask)
    reader, writer = os.pipe()
    with (
        os.fdopen(writer, "w") as stdout,
        mock.patch("sys.stdout", stdout),
        mock.patch("select.poll", return_value=as_on_macos),
    ):
        sleep_while_stdout_open(0)
        os.close(reader)
        with pytest.raises(ReaderGoneError):
            sleep_while_stdout_open(0)
