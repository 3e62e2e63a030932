"""Ordinary programs written against 0.8.0, which no later safeguard may stop."""

import os
import subprocess
import sys
from contextlib import ExitStack

import pytest

pytestmark = pytest.mark.long

KVCTL = (sys.executable, "-m", "kvctl")


@pytest.fixture
def home(tmp_path, monkeypatch):
    """An empty `KVCTL_HOME` with no selected cluster. Its clusters are deleted afterward."""
    path = tmp_path / "home"
    monkeypatch.setenv("KVCTL_HOME", str(path))
    for name in ("KVCTL_CLUSTER", "CI"):
        monkeypatch.delenv(name, raising=False)
    yield path
    for config in path.glob("clusters/*/cluster.json"):
        run(f"-c {config.parent.name} down --purge")


def run(line):
    subprocess.run([*KVCTL, *line.split()], stdin=subprocess.DEVNULL, check=True, timeout=120)


def run_on_terminal(line, *, show_errors=True, **variables):
    """Run a command on a terminal whose user declines any prompt, and expect it to succeed."""
    with ExitStack() as stack:
        keyboard, terminal = os.openpty()
        stack.callback(os.close, keyboard)
        stack.callback(os.close, terminal)
        os.write(keyboard, b"no\n")
        subprocess.run(
            [*KVCTL, *line.split()],
            stdin=terminal,
            stdout=terminal,
            stderr=terminal if show_errors else subprocess.DEVNULL,
            env={**os.environ, **variables},
            check=True,
            timeout=120,
        )


def test_the_only_cluster_is_erased_without_a_prompt(home):
    run("-c test up -n 1")
    run_on_terminal("del --prefix a")
    run_on_terminal("down --purge")
    assert not (home / "clusters/test").exists()


def test_a_script_on_a_terminal_is_not_prompted(home):
    run("-c test up -n 1")
    run("-c other up -n 1")
    run("-c other down --purge")
    run("put a 1")
    run_on_terminal("wipe n1", show_errors=False)
    run_on_terminal("del --prefix a -q")
    run_on_terminal("del --prefix a -o json")
    run_on_terminal("down --purge", CI="true")
    assert not (home / "clusters/test").exists()
