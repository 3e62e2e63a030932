"""Tests of the commands that replace an installation, which `pipx install` leaves as it is."""

import re
from pathlib import Path

import pytest

import kvctl.manual


@pytest.mark.parametrize("page", ["guides/install.md", "reference/upgrade-reference.md"])
def test_a_reinstall_names_its_python(page: str) -> None:
    """Otherwise, pipx uses its default Python, and uv keeps the old one."""
    text = Path(*kvctl.manual.__path__, page).read_text("utf-8")
    commands = re.findall(r"`((?:pipx|uv) [^`]*reinstall[^`]*)`", text)
    assert {command.split()[0] for command in commands} == {"pipx", "uv"}
    assert [command for command in commands if "--python" not in command] == []
