"""Keeping kvctl's own connections working when password authentication is on.

kvctl cannot rely on Cassandra's default superuser: users change its password, and it logs in only
if a quorum of the `system_auth` keyspace is up. That keyspace starts with a single replica, so one
dead node could lock everyone out. kvctl therefore creates its own superuser, and replicates
`system_auth` to every node.
"""

import secrets
from collections import Counter

from kvctl.errors import NodeStartError
from kvctl.extensions.cassandra.local.cluster_directory import DEFAULT_DC, LocalCluster
from kvctl.extensions.cassandra.local.keyspace import DEFAULT_LOGIN, OWN_ROLE, cql_session
from kvctl.extensions.cassandra.local.network import ProxiedNetwork
from kvctl.extensions.cassandra.local.node_config import requires_password
from kvctl.extensions.cassandra.local.nodetool import Deadline, run_nodetool
from kvctl.extensions.cassandra.local.readiness import unready_reason
from kvctl.processes.discovery import running_nodes
from kvctl.processes.polling import poll
from kvctl_node.advice import Advice
from kvctl_node.errors import UnavailableError

_LOGIN_TIMEOUT_S = 30.0
"""A new cluster creates its default superuser shortly after it starts to accept clients."""
_REPAIR_TIMEOUT_S = 300.0


def set_up_login(cluster: LocalCluster) -> None:
    """Create kvctl's role if it is missing, and replicate all roles to every node.

    This does nothing unless every node is ready, reachable and requires a password. The caller
    holds the cluster's lock. Raises `StoreError`.
    """
    names, state = cluster.config.names, cluster.state
    if (
        not all(requires_password(cluster, name) for name in names)
        or set(running_nodes(cluster.processes())) != set(names)
        or any(fault.cuts for fault in ProxiedNetwork(cluster).faults())
        or unready_reason(cluster, names)
    ):
        return
    _ensure_role(cluster)
    if not state.has_replicated_roles:
        _replicate_roles(cluster)
        state.has_replicated_roles = True
        cluster.save()


def _ensure_role(cluster: LocalCluster) -> None:
    reason = ""
    for _ in poll(_LOGIN_TIMEOUT_S, every_s=0.5):
        if cluster.state.password and _can_log_in(cluster):
            return
        try:
            _create_role(cluster)
        except UnavailableError as error:
            reason = error.message
        else:
            return
    raise NodeStartError(
        f"cannot log in as {OWN_ROLE!r} or as the default superuser: {reason}",
        hint=Advice(
            "run {} and {} to turn authentication off",
            ("config", "set", "authenticator=default"),
            ("restart", "--all"),
        ),
    )


def _can_log_in(cluster: LocalCluster) -> bool:
    try:
        with cql_session(cluster):
            return True
    except UnavailableError:
        return False


def _create_role(cluster: LocalCluster) -> None:
    if cluster.config.replicas and "auth_read_consistency_level" in cluster.state.settings:
        # At a LOCAL level, a role cannot be read until each data center has a replica of it.
        _replicate_roles(cluster, DEFAULT_LOGIN)
    password = secrets.token_hex(16)
    options = f"WITH SUPERUSER = true AND LOGIN = true AND PASSWORD = '{password}'"
    with cql_session(cluster, DEFAULT_LOGIN) as session:
        from kvctl.extensions.targets.cassandra.connection import apply_schema  # noqa: PLC0415 - needs the driver

        apply_schema(
            session, [f"DROP ROLE IF EXISTS {OWN_ROLE}", f"CREATE ROLE {OWN_ROLE} {options}"]
        )
    cluster.state.password, cluster.state.has_replicated_roles = password, False
    cluster.save()


def _replicate_roles(cluster: LocalCluster, login: tuple[str, str] | None = None) -> None:
    counts = Counter(spec.dc or DEFAULT_DC for spec in cluster.config.nodes)
    factors = "".join(f", '{dc}': {count}" for dc, count in counts.items())
    replication = f"{{'class': 'NetworkTopologyStrategy'{factors}}}"
    with cql_session(cluster, login) as session:
        from kvctl.extensions.targets.cassandra.connection import apply_schema  # noqa: PLC0415 - needs the driver

        apply_schema(session, [f"ALTER KEYSPACE system_auth WITH replication = {replication}"])
    names = cluster.config.names
    if len(names) > 1:
        arguments = ("repair", "--full", "system_auth")
        deadline = Deadline(_REPAIR_TIMEOUT_S)
        run_nodetool(cluster, names[0], *arguments, deadline=deadline, needs=names)
