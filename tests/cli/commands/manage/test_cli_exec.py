"""`kvctl exec` becomes another program, which finds the cluster in its environment."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from kvctl.cluster.gateway.settings import GatewaySettings, write_settings
from kvctl.cluster_directory import ClusterDirectory
from tests.cli.cli_run import Command

SHOW = """
import os
print(*(os.environ.get(name) for name in ("KVCTL_CLUSTER", "KVCTL_HOME", "REDIS_URL")))
"""


def execute(*words: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "kvctl", "-c", "shop", "exec", "--", *words]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def test_the_program_finds_the_cluster_and_its_gateway(
    shop: ClusterDirectory, home: Path, tmp_path: Path
) -> None:
    assert execute(sys.executable, "-c", SHOW).stdout.split() == ["shop", str(home), "None"]
    secret = tmp_path / "secret"
    secret.write_text("a/b c\n")
    write_settings(shop, GatewaySettings(port=7777, password_file=str(secret)))
    url = execute(sys.executable, "-c", SHOW).stdout.split()[2]
    assert url == "redis://default:a%2Fb%20c@127.0.0.1:7777/0"


def test_exit_code_and_signals_are_those_of_the_program(shop: ClusterDirectory) -> None:
    assert execute("sh", "-c", "exit 7").returncode == 7
    assert execute("sh", "-c", "kill -PIPE $$").returncode == -signal.SIGPIPE


def test_a_program_that_is_not_there_is_named(kvctl: Command, shop: ClusterDirectory) -> None:
    outcome = kvctl("exec", "--", "no-such-program", "-x")
    assert outcome.code == 2
    assert "cannot run 'no-such-program': No such file" in outcome.stderr


def test_without_a_cluster_nothing_runs(kvctl: Command, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "execvpe", lambda *_: pytest.fail("it ran"))
    assert kvctl("exec", "--", "true").code == 5
