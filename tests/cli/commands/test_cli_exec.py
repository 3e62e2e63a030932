"""Tests for `kvctl exec`, which runs a program with the cluster in its environment."""

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from kvctl.api import Cluster
from kvctl.gateway.gateway_types import REDIS
from kvctl.gateway.settings import GatewaySettings
from kvctl.paths import ClusterDirectory
from kvctl_node.runtime.curve_keys import create_keys
from tests.cli.cli_run import Command
from tests.support.ports import free_ports

PRINT_ENVIRONMENT = """
import os
print(*(os.environ.get(name) for name in ("KVCTL_CLUSTER", "KVCTL_HOME", "REDIS_URL")))
"""


def execute(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "kvctl", "-c", "shop", "exec", "--", *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def test_the_program_finds_the_cluster_and_its_gateway(
    shop: ClusterDirectory, home: Path, tmp_path: Path
) -> None:
    assert execute(sys.executable, "-c", PRINT_ENVIRONMENT).stdout.split() == [
        "shop",
        str(home),
        "None",
    ]
    secret = tmp_path / "secret"
    secret.write_text("a/b c\n")
    create_keys(shop.keys, shop.load().names)
    [port] = free_ports(1)
    cluster = Cluster(name="shop", home=home)
    try:
        cluster.set_gateway(GatewaySettings(port=port, password_file=str(secret)))
        url = execute(sys.executable, "-c", PRINT_ENVIRONMENT).stdout.split()[2]
    finally:
        cluster.set_gateway(None)
    assert url == f"redis://default:a%2Fb%20c@127.0.0.1:{port}/0"


@pytest.mark.ci
def test_nothing_runs_if_the_gateway_is_down(shop: ClusterDirectory) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other_server:
        port = other_server.getsockname()[1]
        REDIS.write_settings(shop, GatewaySettings(port=port))
        taken = execute("echo", "ran")
    stopped = execute("echo", "ran")
    for outcome in (taken, stopped):
        assert (outcome.returncode, outcome.stdout) == (5, "")
        assert "gateway of cluster 'shop' is not running" in outcome.stderr
    assert f"port {port} (Redis gateway) is already in use" in taken.stderr
    assert "kvctl -c shop up --redis" in stopped.stderr


def test_nothing_runs_if_the_gateway_settings_are_corrupt(shop: ClusterDirectory) -> None:
    REDIS.settings_path(shop).write_text("{")
    outcome = execute("echo", "ran")
    assert (outcome.returncode, outcome.stdout) == (2, "")
    assert REDIS.settings_path(shop).name in outcome.stderr


@pytest.mark.ci
def test_exit_code_and_signal_come_from_the_program(shop: ClusterDirectory) -> None:
    assert execute("sh", "-c", "exit 7").returncode == 7
    assert execute("sh", "-c", "kill -PIPE $$").returncode == -signal.SIGPIPE


@pytest.mark.slow
@pytest.mark.usefixtures("shop")
def test_everything_after_the_program_is_passed_on_unchanged() -> None:
    arguments = ["-c", "shop", "--", "-o", "json", "-q", "--help", "--timeout", "3"]
    command = [sys.executable, "-m", "kvctl", "exec", "-c", "shop", "printf", r"%s\n", *arguments]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stdout.splitlines()) == (0, arguments)


def test_missing_program_is_reported(kvctl: Command, shop: ClusterDirectory) -> None:
    outcome = kvctl("exec", "--", "no-such-program", "-x")
    assert outcome.code == 2
    assert "cannot run 'no-such-program': No such file" in outcome.stderr


def test_nothing_runs_without_a_cluster(kvctl: Command, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "execvpe", lambda *_: pytest.fail("the program was executed"))
    assert kvctl("exec", "--", "true").code == 5
