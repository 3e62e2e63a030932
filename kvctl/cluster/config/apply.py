"""Applying setting changes to an existing cluster.

Most settings are saved immediately, and take effect on each node when it next starts. Nodes may run
with different values of these settings (`diff.APPLIED_AT_START`), so a rolling restart applies
them.

R, W and the quorum mode change immediately. `cluster.json` is written first, so that nodes that
start later find the new values, and then every running node is notified. Some requests use the old
values until the last node has responded. N cannot change this way, because keys would get different
replicas and their data would have to move first.

Changing an autoscaler setting starts or stops the autoscaler as needed.
"""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import asdict

from kvctl.cluster.config.explain import update_quorum
from kvctl.cluster.lifecycle.sidecars import reconcile_autoscaler
from kvctl.cluster.monitoring.admin_connections import AdminConnections
from kvctl.cluster.state.durability import record_durability
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.config_diff import (
    APPLIED_AT_START,
    CAPACITY_HINT,
    CHANGEABLE,
    DURABILITY,
    fixed_setting_hint,
    setting_values,
    with_setting,
)
from kvctl.errors import ContradictionError
from kvctl.processes.discovery import running_nodes
from kvctl.schemas.settings import QuorumChange
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import ConfigError, InvalidRequestError
from kvctl_node.protocol.client_messages import ClientSetQuorum, QuorumSet

_REQUEST_TIMEOUT_S = 2.0
_SETTABLE = frozenset({*CHANGEABLE.values(), "quorum.n"})
"""`quorum.n` cannot change either, but `update_quorum` reports that with a more specific hint."""


def change_settings(state: LockedState, changes: Mapping[str, Any]) -> QuorumChange:
    """Save settings atomically, and send the quorum settings to the running nodes.

    A value of None leaves a setting unchanged. Raises `InvalidRequestError` for an unknown name or
    a value of the wrong type, `ContradictionError` for a setting that cannot change, such as N, and
    `ConfigError` if the result is invalid.
    """
    before = config = state.config
    if changes.get(DURABILITY) == "":  # Only a new cluster's configuration may leave it unset.
        raise ConfigError("durability must be os or fsync, not ''")
    for name, value in changes.items():
        if name not in _SETTABLE:
            _reject_change(before, name, value)
        elif value is not None:
            config = with_setting(config, name, value)
    quorum = update_quorum(config.name, before.quorum, asdict(config.quorum))
    if config != before:
        state.save(config)
    if changes.get(DURABILITY):
        record_durability(state.directory)
    at_start = [name for name in changes if name in APPLIED_AT_START]
    confirmed: tuple[str, ...] = ()
    unconfirmed: tuple[str, ...] = ()
    if changes.keys() - {*at_start, "allow_stale"}:  # Clients read `allow_stale` from the file.
        confirmed, unconfirmed = _broadcast_quorum(state, quorum)
    if any(name.startswith("autoscale.") for name in changes) and running_nodes(state.processes()):
        reconcile_autoscaler(state)
    change = QuorumChange(quorum=quorum, confirmed=confirmed, unconfirmed=unconfirmed)
    if "allow_stale" in changes:
        change.allow_stale = config.allow_stale
    if at_start:
        old, new = setting_values(before), setting_values(config)
        change.at_start = {name: new[name] for name in at_start if new[name] != old[name]}
    return change


def _reject_change(config: ClusterConfig, name: str, value: object) -> None:
    """Raise an error if the setting is unknown, or if it is immutable and `value` is different."""
    current = setting_values(config)
    if name not in current:
        hint = did_you_mean(name, _SETTABLE) or "see `kvctl help settings`"
        if name in CHANGEABLE:
            hint = f"use the full name, `{CHANGEABLE[name]}`"
        raise InvalidRequestError(f"unknown setting {name!r}", hint=hint)
    if value is not None and str(value) != str(current[name]):
        raise ContradictionError(
            f"cannot change {name} from {current[name]!r} to {value!r} in cluster {config.name!r}",
            hint=CAPACITY_HINT if name.endswith(".capacity") else fixed_setting_hint(name, value),
        )


def _broadcast_quorum(
    state: LockedState, quorum: QuorumConfig
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Send the quorum settings to the nodes.

    Return the nodes that confirmed the settings, and the nodes that did not.
    """
    processes = state.processes()
    running = running_nodes(processes)
    request = ClientSetQuorum(0, quorum.r, quorum.w, quorum.mode)
    with AdminConnections(state.config, state.directory.keys) as nodes:
        replies = nodes.query(dict.fromkeys(running, request), timeout_s=_REQUEST_TIMEOUT_S)
    confirmed = tuple(name for name in running if isinstance(replies[name], QuorumSet))
    return confirmed, tuple(name for name in processes if name not in confirmed)
