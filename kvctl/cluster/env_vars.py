"""The environment variables that point a program at a cluster.

A gateway's URL is exported only while the cluster's own gateway holds the port. Otherwise a program
could write to an unrelated server that uses the same port.
"""

from typing import Any

from kvctl.cluster.lifecycle.sidecars import is_serving
from kvctl.cluster.processes.elsewhere import reject_elsewhere
from kvctl.errors import NodeStartError, PortTakenError
from kvctl.gateway.gateway_types import GATEWAYS, GatewayKind
from kvctl.gateway.runtime_state import read_runtime_state
from kvctl.gateway.settings import HOST
from kvctl.paths import ClusterDirectory
from kvctl.processes.ports import check_port
from kvctl_node.advice import Advice
from kvctl_node.errors import ConfigError


def cluster_environment(directory: ClusterDirectory) -> dict[str, str]:
    """Return `KVCTL_CLUSTER`, `KVCTL_HOME` and the variables of each enabled gateway.

    Raises `NodeStartError` if a gateway is enabled but not running, or runs with an outdated
    secret. Raises `ConfigError` if its settings, password or token cannot be read.
    """
    environment = directory.selection()
    for kind in GATEWAYS:
        settings = kind.read_settings(directory)
        if settings is not None:
            if not is_serving(directory, settings, kind):
                reject_elsewhere(directory)  # That namespace may have its own network too.
                raise _not_running_error(directory.name, kind, settings.port)
            secret = kind.access(directory, settings).secret
            if (reported := read_runtime_state(directory, kind)) and not reported.uses(secret):
                raise NodeStartError(
                    f"the {kind.label}'s {kind.secret_name} has changed since the gateway started",
                    hint=Advice("run {} to apply it", ("-c", directory.name, "gateway", kind.name)),
                )
            environment |= kind.environment(settings.port, secret)
        elif (path := kind.settings_path(directory)).exists():
            raise ConfigError(
                f"cannot read the {kind.label}'s settings in {path}",
                hint=Advice(
                    "run {} to replace them, or {} to disable the gateway",
                    ("-c", directory.name, "gateway", kind.name),
                    ("-c", directory.name, "gateway", "off", kind.name),
                ),
            )
    return environment


def _not_running_error(cluster: str, kind: GatewayKind[Any], port: int) -> NodeStartError:
    """Build the error for a gateway that is down, naming any process that holds its port."""
    message = f"the {kind.label} of cluster {cluster!r} is not running"
    gateway = ("-c", cluster, "gateway")
    remedy = Advice("run {} to start it", ("-c", cluster, *kind.start_command))
    try:
        check_port(HOST, port, kind.label)
    except PortTakenError as error:
        message += f": {error.message}"
        remedy = Advice("run {} to use another port", (*gateway, kind.name, "--port", "PORT"))
    disable = Advice("{} to disable it", (*gateway, "off", kind.name))
    return NodeStartError(message, hint=Advice.join(remedy, disable, separator=", or "))
