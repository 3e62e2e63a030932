"""`kvctl gateway`: start, stop and inspect the gateways for Redis and HTTP clients."""

from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Any, Literal, get_args

from msgspec.structs import astuple, replace

from kvctl.cli.context import Invocation
from kvctl.cli.options import check_mutually_exclusive
from kvctl.cli.parameters import Between
from kvctl.cli.registration import command, validates
from kvctl.cluster.lifecycle.sidecars import gateway_document
from kvctl.cluster.monitoring.gateway_health import failing_gateways
from kvctl.engine.capabilities import BuiltinOnly
from kvctl.errors import ExitCode
from kvctl.gateway import peer_auth
from kvctl.gateway.gateway_types import HTTP, REDIS, GatewayKind
from kvctl.gateway.http_settings import HttpGatewaySettings
from kvctl.gateway.runtime_state import Refusal, describe_refusals
from kvctl.gateway.settings import HOST, GatewaySettings, TransactionMode
from kvctl.paths import ClusterDirectory
from kvctl.schemas.cluster import GatewayDocument, GatewayState
from kvctl.terminal.output import Document, OutputFormat, Table
from kvctl_node.advice import Advice

GatewayName = Literal["redis", "http"]
AllowStale = Annotated[
    bool,
    "If a read has no quorum, return a reachable primary replica's value, which may be outdated "
    "or deleted.",
]
NoAllowStale = Annotated[bool, "Follow the cluster's `allow_stale` setting again."]
NoAuth = Annotated[bool, "Let every user of this machine connect, without a password or token."]
ResetAuth = Annotated[
    bool, "Return to the generated password or token, after --no-auth or a file of your own."
]


@command("redis", needs=BuiltinOnly("gateways"))
def redis(
    run: Invocation,
    *,
    port: Annotated[
        int | None,
        "P",
        "Port to listen on, or 0 for any free port (default: 6379).",
        Between(0, 65535),
    ] = None,
    password_file: Annotated[
        Path | None, "File whose first line is the password that all clients must send."
    ] = None,
    no_auth: NoAuth = False,
    reset_auth: ResetAuth = False,
    transactions: Annotated[
        TransactionMode | None,
        "MODE",
        "Handling of a MULTI/EXEC block that cannot be atomic. `reject`: fail and apply nothing "
        "(default). `batch`: run the commands as a pipeline.",
    ] = None,
    scripts: Annotated[
        bool,
        "Enable Lua scripts (needs the `lua` extra). A script can run code as your user, so every "
        "client must send the password.",
    ] = False,
    no_scripts: Annotated[bool, "Disable Lua scripts again."] = False,
    allow_stale: AllowStale = False,
    no_allow_stale: NoAllowStale = False,
) -> ExitCode:
    """Start a gateway for Redis clients such as redis-cli and redis-py.

    The gateway stops and starts with the cluster. If the gateway process is killed, run `kvctl up`
    to restart it. Options that you omit keep their current values.

    The gateway listens on the loopback interface, and requires a generated password, which
    `kvctl exec` passes on. On Linux, your own processes need not send it.

    Examples:
      kvctl gateway redis                       then connect with redis-cli
      kvctl gateway redis --port 0 -o json | jq .port
      kvctl gateway redis --port 6380 --password-file ~/.kvctl-password
    """
    settings = _with_auth(run, REDIS, password_file, no_auth=no_auth, reset_auth=reset_auth)
    if port is not None:
        settings = replace(settings, port=port)
    if transactions is not None:
        settings = replace(settings, transactions=transactions)
    if scripts or no_scripts:
        settings = replace(settings, scripts=scripts)
    if allow_stale or no_allow_stale:
        settings = replace(settings, allow_stale=allow_stale)
    run.builtin().set_gateway(REDIS, settings)
    code = _show(run, run.out.action_result, "redis")
    explain_secret(run, REDIS)
    if scripts and not run.builtin().directory.load().linearizable:
        run.out.note(
            "scripts need linearizable keys, and this cluster has none; create one with "
            "`kvctl -c NAME up --linearizable ''`"
        )
    return code


@validates(redis)
def _validate_redis(
    password_file: Path | None,
    no_auth: bool,
    reset_auth: bool,
    scripts: bool,
    no_scripts: bool,
    allow_stale: bool,
    no_allow_stale: bool,
) -> None:
    check_mutually_exclusive(scripts=scripts, no_scripts=no_scripts)
    check_mutually_exclusive(allow_stale=allow_stale, no_allow_stale=no_allow_stale)
    check_mutually_exclusive(password_file=password_file, no_auth=no_auth, reset_auth=reset_auth)


def _with_auth[SettingsT: (GatewaySettings, HttpGatewaySettings)](
    run: Invocation,
    kind: GatewayKind[SettingsT],
    file: Path | None,
    *,
    no_auth: bool,
    reset_auth: bool,
) -> SettingsT:
    """Return a gateway's settings with the options for authentication applied."""
    settings = kind.starting_settings(run.builtin().open()[0])
    if not (file or no_auth or reset_auth):
        return settings
    path = str(file.expanduser().absolute()) if file else None
    return replace(kind.with_secret_file(settings, path), auth=not no_auth)


def explain_secret(run: Invocation, kind: GatewayKind[Any]) -> None:
    """Say where a gateway's secret is, if the user's own clients must send it."""
    directory = run.builtin().directory
    settings = kind.read_settings(directory)
    if settings and settings.auth and not _admits_owner(kind, settings):
        path = kind.secret_file(settings) or kind.generated_secret_path(directory)
        run.out.note_if_table(
            Advice(
                "clients must send the {secret_name} in {path}; {} passes it on",
                ("exec",),
                secret_name=kind.secret_name,
                path=path,
            )
        )


def _admits_owner[SettingsT: (GatewaySettings, HttpGatewaySettings)](
    kind: GatewayKind[SettingsT], settings: SettingsT
) -> bool:
    return kind.trusts_owner(settings) and peer_auth.is_supported()


@command("http", needs=BuiltinOnly("gateways"))
def http(
    run: Invocation,
    *,
    port: Annotated[
        int | None,
        "P",
        "Port to listen on, or 0 for any free port (default: 8098).",
        Between(0, 65535),
    ] = None,
    token_file: Annotated[
        Path | None, "File whose first line is the bearer token that all clients must send."
    ] = None,
    no_auth: NoAuth = False,
    reset_auth: ResetAuth = False,
    allow_stale: AllowStale = False,
    no_allow_stale: NoAllowStale = False,
) -> ExitCode:
    """Start a gateway for HTTP clients such as curl.

    The gateway stops and starts with the cluster. If the gateway process is killed, run `kvctl up`
    to restart it. Options that you omit keep their current values. It requires the `http` extra.
    See `kvctl help http-reference` for the API.

    The gateway listens on the loopback interface, and requires a generated token, which
    `kvctl exec` passes on. On Linux, your own processes need not send it.

    Examples:
      kvctl gateway http                        serve http://127.0.0.1:8098/kv/KEY
      kvctl gateway http --port 8080 --token-file ~/.kvctl-token
    """
    settings = _with_auth(run, HTTP, token_file, no_auth=no_auth, reset_auth=reset_auth)
    if port is not None:
        settings = replace(settings, port=port)
    if allow_stale or no_allow_stale:
        settings = replace(settings, allow_stale=allow_stale)
    run.builtin().set_gateway(HTTP, settings)
    code = _show(run, run.out.action_result, "http")
    chosen = HTTP.read_settings(run.builtin().directory) or settings
    run.out.note_if_table(f"the HTTP gateway is ready at http://{HOST}:{chosen.port}")
    explain_secret(run, HTTP)
    return code


@validates(http)
def _validate_http(
    token_file: Path | None,
    no_auth: bool,
    reset_auth: bool,
    allow_stale: bool,
    no_allow_stale: bool,
) -> None:
    check_mutually_exclusive(allow_stale=allow_stale, no_allow_stale=no_allow_stale)
    check_mutually_exclusive(token_file=token_file, no_auth=no_auth, reset_auth=reset_auth)


@command("off", needs=BuiltinOnly("gateways"))
def off(
    run: Invocation,
    gateway: Annotated[GatewayName | None, "GATEWAY", "Gateway to stop (default: both)."] = None,
) -> None:
    """Stop the gateways and leave the cluster running.

    A gateway forgets its options, except for --password-file or --token-file.

    Examples:
      kvctl gateway off
      kvctl gateway off http                    keep the Redis gateway running
    """
    builtin = run.builtin()
    had_http = HTTP.read_settings(builtin.directory) is not None
    if gateway != "http":
        builtin.set_gateway(REDIS, None)
        run.out.note_if_table("the Redis gateway is off")
    if gateway != "redis":
        builtin.set_gateway(HTTP, None)
        if gateway or had_http:
            run.out.note_if_table("the HTTP gateway is off")


@command("status", needs=BuiltinOnly("gateways"))
def status(
    run: Invocation,
    gateway: Annotated[GatewayName | None, "GATEWAY", "Gateway to show (default: both)."] = None,
) -> ExitCode:
    """Show the state, port and refused connections of the gateways.

    Exits with code 1 if the named gateway is not serving requests. Without a name, exits with code
    1 if no gateway is enabled or an enabled one is not serving requests.

    Examples:
      kvctl gateway status
      kvctl gateway status http -o json
    """
    return _show(run, run.out.result, gateway)


def _show(
    run: Invocation, show: Callable[[Document, Table], None], name: GatewayName | None
) -> ExitCode:
    directory = run.builtin().open()[0]
    document = gateway_document(directory, HTTP if name == "http" else REDIS)
    states: dict[GatewayKind[Any], GatewayDocument] = {HTTP if name == "http" else REDIS: document}
    if name is None and HTTP.read_settings(directory) is not None:
        states[HTTP] = gateway_document(directory, HTTP)
        document = replace(document, http=GatewayState.from_report(states[HTTP]))
    is_table = run.out.format is OutputFormat.TABLE
    failing = failing_gateways(directory, states)
    rows = [
        _row(directory, kind, state, is_failing=kind in failing, is_table=is_table)
        for kind, state in states.items()
    ]
    columns = ("GATEWAY", "STATE", ">PORT", "AUTH", *([">REFUSED"] if is_table else []))
    show(document, Table(columns, rows))
    for kind, state in states.items():
        _explain_refusals(run, kind, state)
    for problem in failing.values():
        run.out.note(str(problem))
    running = [state.running for state in states.values() if state.port is not None]
    return ExitCode.DONE if running and all(running) and not failing else ExitCode.NO


def _explain_refusals(run: Invocation, kind: GatewayKind[Any], state: GatewayDocument) -> None:
    trusts_owner = kind.trusts_owner(kind.starting_settings(run.builtin().directory))
    for reason in get_args(Refusal):
        if count := getattr(state.refused, reason):
            run.out.note(describe_refusals(kind, reason, count, trusts_owner=trusts_owner))


def _row(
    directory: ClusterDirectory,
    kind: GatewayKind[Any],
    state: GatewayDocument,
    *,
    is_failing: bool,
    is_table: bool,
) -> tuple[str, ...]:
    # The wording of plain output is a stable interface for scripts.
    secret, no_secret = (
        (kind.secret_name, "none") if is_table else (f"a {kind.secret_name}", "nothing")
    )
    if is_table and _admits_owner(kind, kind.starting_settings(directory)):
        secret = f"owner or {secret}"
    auth = secret if state.password else no_secret if state.port else "-"
    condition = "failing" if is_failing else "serving" if state.running else "not running"
    row = kind.name, condition, str(state.port or "-"), auth
    return (*row, f"{sum(astuple(state.refused)):,}") if is_table else row
