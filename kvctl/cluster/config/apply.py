"""Settings that a node reads when it starts: written down now, used from its next start on.

Nodes may differ in them (`config_changes.APPLIED_AT_START`), so a running cluster takes them over
one restart after the other.

R, W and mode are the exception: they change at once. `cluster.json` comes first,
where nodes that start later find the new values. Then every running node is told. Until the last
one has answered, some requests still use the old values. N is not changed this way: it would give
keys other owners, so data has to move first.

With those of autoscaling, its processes start or end.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from msgspec.structs import asdict

from kvctl.cluster.config.diff import APPLIED_AT_START, setting_values, with_setting
from kvctl.cluster.config.explain import changed_live
from kvctl.cluster.lifecycle.sidecars import steer_autoscaling
from kvctl.cluster.monitoring.admin_connections import AdminConnections
from kvctl.cluster.processes.discovery import running_among
from kvctl.cluster.state.locked_state import HeldState
from kvctl.schemas.settings import QuorumChange
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.client_messages import ClientSetQuorum, QuorumSet

_ASK_S = 2.0


def change_settings(held: HeldState, wanted: Mapping[str, Any]) -> QuorumChange:
    """Write settings down, all or none, and tell the nodes those of `quorum`; None keeps one.

    Raises `InvalidRequestError` for a value of another kind, `ContradictionError` if N would
    change, `ConfigError` if they make no sense.
    """
    before = config = held.config
    for name, value in wanted.items():
        if value is not None:
            config = with_setting(config, name, value)
    quorum = changed_live(config.name, before.quorum, asdict(config.quorum))
    if config != before:
        held.save(config)
    at_start = [name for name in wanted if name in APPLIED_AT_START]
    confirmed: tuple[str, ...] = ()
    unconfirmed: tuple[str, ...] = ()
    if len(at_start) < len(wanted):
        confirmed, unconfirmed = _tell_nodes(held, quorum)
    if any(name.startswith("autoscale.") for name in wanted) and running_among(held.processes()):
        steer_autoscaling(held)
    change = QuorumChange(quorum=quorum, confirmed=confirmed, unconfirmed=unconfirmed)
    if at_start:
        old, new = setting_values(before), setting_values(config)
        change.at_start = {name: new[name] for name in at_start if new[name] != old[name]}
    return change


def _tell_nodes(held: HeldState, quorum: QuorumConfig) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Which nodes use it now, and which learn it when they next start."""
    processes = held.processes()
    running = running_among(processes)
    request = ClientSetQuorum(0, quorum.r, quorum.w, quorum.mode)
    with AdminConnections(held.config, held.directory.keys) as nodes:
        replies = nodes.ask(dict.fromkeys(running, request), timeout_s=_ASK_S)
    confirmed = tuple(name for name in running if isinstance(replies[name], QuorumSet))
    return confirmed, tuple(name for name in processes if name not in confirmed)
