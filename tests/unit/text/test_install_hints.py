"""Tests of the commands that install optional packages."""

import sys
import tomllib
from pathlib import Path

import pytest

from kvctl.text import install_hints
from kvctl.text.install_hints import EXTRAS, install_hint

ROOT = Path(__file__).parents[3]


def test_the_extras_match_the_project_file() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    assert {name: tuple(project["optional-dependencies"][name]) for name in EXTRAS} == EXTRAS


@pytest.mark.parametrize(
    ("has_pip", "programs", "command"),
    [
        (True, {"pip": "/my env/bin/pip"}, "pip install"),
        (True, {"pip": "/usr/bin/pip", "uv": "/bin/uv"}, "PYTHON -m pip install"),
        (False, {"pip": "/usr/bin/pip", "uv": "/bin/uv"}, "uv pip install --python PYTHON"),
        (False, {"pip": "/usr/bin/pip"}, "PYTHON -m ensurepip && PYTHON -m pip install"),
    ],
    ids=["active-venv", "pipx", "uv-tool", "no-installer"],
)
def test_the_command_reaches_the_running_environment(
    has_pip: bool, programs: dict[str, str], command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "executable", "/my env/bin/python")
    monkeypatch.setattr(sys, "prefix", "/my env")
    monkeypatch.setattr(install_hints, "find_spec", {"pip": object() if has_pip else None}.get)
    monkeypatch.setattr("shutil.which", programs.get)
    command = command.replace("PYTHON", "'/my env/bin/python'")
    assert install_hint("redis>=6", "lupa") == f"run `{command} 'redis>=6' lupa`"


def test_outside_a_virtual_environment_the_command_names_the_interpreter(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(sys, "executable", "/usr/bin/python3.12")
    monkeypatch.setattr(sys, "prefix", sys.base_prefix)
    monkeypatch.setattr(install_hints, "find_spec", {"pip": object()}.get)
    monkeypatch.setattr("shutil.which", {"pip": "/usr/bin/pip"}.get)
    assert install_hint("lupa") == "run `/usr/bin/python3.12 -m pip install lupa`"
