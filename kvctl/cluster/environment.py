"""The environment variables that point a program at a cluster.

`REDIS_URL` is exported only while the cluster's own gateway holds the port. Otherwise a program
could write to an unrelated Redis server that uses the same port.
"""

from __future__ import annotations

from urllib.parse import quote

from kvctl.cluster.lifecycle.sidecars import is_serving
from kvctl.cluster.processes.ports import check_port
from kvctl.errors import NodeStartError, PortTakenError
from kvctl.gateway.settings import HOST, SETTINGS_FILE, GatewaySettings, read_settings
from kvctl.paths import ClusterDirectory
from kvctl_node.errors import ConfigError


def cluster_environment(directory: ClusterDirectory) -> dict[str, str]:
    """Return `KVCTL_CLUSTER`, `KVCTL_HOME` and, if a gateway is configured, `REDIS_URL`.

    Raises `NodeStartError` if the gateway is configured but not running, and `ConfigError`
    if its settings or password file cannot be read.
    """
    environment = {"KVCTL_CLUSTER": directory.name, "KVCTL_HOME": str(directory.home)}
    settings = read_settings(directory)
    if settings is not None:
        environment["REDIS_URL"] = _redis_url(directory, settings)
    elif (path := directory.path / SETTINGS_FILE).exists():
        raise ConfigError(
            f"cannot read the Redis gateway's settings in {path}",
            hint=f"run `kvctl -c {directory.name} gateway redis` to replace them, or "
            f"`kvctl -c {directory.name} gateway off` to disable the gateway",
        )
    return environment


def _redis_url(directory: ClusterDirectory, settings: GatewaySettings) -> str:
    if not is_serving(directory, settings):
        raise _not_running_error(directory.name, settings.port)
    password = settings.password()
    # redis-cli reads `:password@` as the password of a user with an empty name.
    credentials = f"default:{quote(password, safe='')}@" if password else ""
    return f"redis://{credentials}{HOST}:{settings.port}/0"


def _not_running_error(cluster: str, port: int) -> NodeStartError:
    """Build the error for a gateway that is down, naming any process that holds its port."""
    message = f"the Redis gateway of cluster {cluster!r} is not running"
    remedy = f"run `kvctl -c {cluster} up --redis` to start it"
    try:
        check_port(HOST, port, "Redis gateway")
    except PortTakenError as error:
        message += f": {error.message}"
        remedy = f"run `kvctl -c {cluster} gateway redis --port PORT` to use another port"
    return NodeStartError(
        message, hint=f"{remedy}, or `kvctl -c {cluster} gateway off` to disable it"
    )
