"""`kvctl gateway`: start, stop and inspect the gateway for Redis clients."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Annotated

from msgspec.structs import replace

from kvctl.cli.context import Invocation, command
from kvctl.cli.parameters import Between
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode
from kvctl.gateway.settings import GatewaySettings, read_settings
from kvctl.terminal.output import Document, Table


@command("redis", needs=Capability.GATEWAY)
def redis(
    run: Invocation,
    *,
    port: Annotated[
        int | None, "P", "Port to listen on (default: 6379).", Between(1, 65535)
    ] = None,
    password_file: Annotated[
        Path | None, "File whose first line is the password that clients must send."
    ] = None,
) -> ExitCode:
    """Start a gateway for Redis clients such as redis-cli and redis-py.

    The gateway stops and starts with the cluster. If the gateway process is killed, run `kvctl up`
    to restart it. Options that you omit keep their current values. The gateway listens on the
    loopback interface; without a password, any user on this machine can connect.

    Examples:
      kvctl gateway redis                       connect to the cluster with redis-cli
      kvctl gateway redis --port 6380 --password-file ~/.kvctl-password
    """
    settings = read_settings(run.open_cluster()[0]) or GatewaySettings()
    if port is not None:
        settings = replace(settings, port=port)
    if password_file is not None:
        settings = replace(settings, password_file=str(password_file.expanduser().absolute()))
    run.cluster().set_gateway(settings)
    return _show(run, run.out.action_result)


@command("off", needs=Capability.GATEWAY)
def off(run: Invocation) -> None:
    """Stop the gateway and leave the cluster running.

    Examples:
      kvctl gateway off
    """
    run.cluster().set_gateway(None)
    run.out.note_if_table("the Redis gateway is off")


@command("status", needs=Capability.GATEWAY)
def status(run: Invocation) -> ExitCode:
    """Show the gateway's state and port.

    Exits with code 1 if the gateway is not running.

    Examples:
      kvctl gateway status
    """
    return _show(run, run.out.result)


def _show(run: Invocation, show: Callable[[Document, Table], None]) -> ExitCode:
    document = run.cluster().gateway()
    state = "serving" if document.running else "not running"
    login = "a password" if document.password else "nothing" if document.port else "-"
    row = ("redis", state, str(document.port or "-"), login)
    show(document, Table(("GATEWAY", "STATE", ">PORT", "LOGIN REQUIRES"), [row]))
    return ExitCode.DONE if document.running else ExitCode.NO
