"""Doors for the clients of other stores."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Annotated

from msgspec.structs import replace

from kvctl.cli.invocation import Invocation, command
from kvctl.cli.parameters import Between
from kvctl.cluster.gateway.settings import GatewaySettings, read_settings
from kvctl.errors import ExitCode
from kvctl.output.terminal.output import Document, Table


@command("redis")
def redis(
    run: Invocation,
    *,
    port: Annotated[int | None, "P", "The port (default: 6379).", Between(1, 65535)] = None,
    password_file: Annotated[Path | None, "Ask for the password in its first line."] = None,
) -> ExitCode:
    """Serve redis-cli, redis-py and others, until the cluster is stopped.

    It starts again with the cluster. If it is killed it stays dead until kvctl up, as a node does.
    What is left out stays as it was. It listens on the loopback interface; without a password,
    every user of this machine can connect.

    Examples:
      kvctl gateway redis                       redis-cli reaches the cluster
      kvctl gateway redis --port 6380 --password-file ~/.kvctl-password
    """
    settings = read_settings(run.open_cluster()[0]) or GatewaySettings()
    if port is not None:
        settings = replace(settings, port=port)
    if password_file is not None:
        settings = replace(settings, password_file=str(password_file.expanduser().absolute()))
    run.cluster().set_gateway(settings)
    return _show(run, run.out.done)


@command("off")
def off(run: Invocation) -> None:
    """End the gateway; the cluster runs on.

    Examples:
      kvctl gateway off
    """
    run.cluster().set_gateway(None)
    run.out.told("clients of Redis cannot connect any more.")


@command("status")
def status(run: Invocation) -> ExitCode:
    """Show where the gateway is. Exits with 1 while none runs.

    Examples:
      kvctl gateway status
    """
    return _show(run, run.out.result)


def _show(run: Invocation, show: Callable[[Document, Table], None]) -> ExitCode:
    document = run.cluster().gateway()
    state = "serving" if document.running else "not running"
    asks = "a password" if document.password else "nothing" if document.port else "-"
    row = ("redis", state, str(document.port or "-"), asks)
    show(document, Table(("GATEWAY", "STATE", ">PORT", "ASKS FOR"), [row]))
    return ExitCode.DONE if document.running else ExitCode.NO
