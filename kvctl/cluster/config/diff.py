"""A configuration file given to a cluster that exists: what it changes, field by field.

Every field is compared, including those of sections and nodes. So no change in the file is silently
ignored. There are three kinds of change:

* **applied when nodes start** (`APPLIED_AT_START`): settings that may differ between nodes, and
  that existing data does not depend on. They are saved while no node runs.
* **set live** by another command: R, W and the mode.
* **refused**: all other fields. Data on disk or promises to clients depend on them: the number of
  partitions, the nodes, or how long a retry is recognised.

A port of 0 in the file leaves the choice to kvctl, and "" as the cluster's name does.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple, get_type_hints

import msgspec

from kvctl.errors import ContradictionError
from kvctl_node.config import AutoscaleConfig, ClusterConfig, QuorumConfig
from kvctl_node.errors import InvalidRequestError

APPLIED_AT_START = frozenset(
    {
        "storage.memtable_bytes",
        "storage.frozen_memtables_max",
        "storage.compaction_fanout",
        "storage.bloom_bits_per_key",
        "storage.disk_reserve_bytes",
        "storage.database_bytes_max",
        "limits.requests_in_flight_max",
        "limits.frames_queued_max",
        "limits.hints_bytes_max",
        "limits.handoff_in_flight_max",
        "limits.handoff_per_s",
        "limits.writes_told_per_s",
        "timing.gossip_interval_ms",
        "timing.suspect_after_ms",
        "timing.link_dead_after_ms",
        "timing.replica_timeout_ms",
        "timing.handoff_interval_ms",
        "repair.compare_interval_ms",
        "repair.recheck_pause_ms",
        "repair.keys_per_s",
        "repair.bytes_per_s",
        "repair.rebuild_interval_ms",
        "repair.reap_interval_ms",
        "tracing.one_in",
        "level",
        *(f"autoscale.{name}" for name in AutoscaleConfig.__struct_fields__),
    }
)
"""Not `repair.reap_grace_ms` or `timing.hint_ttl_ms`: hints that were kept under the old values are
still there. Not limits of sizes: what is stored may be larger than the new one."""
_LIVE = {"r": "quorum.r", "w": "quorum.w", "mode": "quorum.mode"}
CHANGEABLE = {**_LIVE, **{name: name for name in sorted(APPLIED_AT_START)}}
"""What `kvctl config set` changes, by the name it has there."""
EXPLAINED = {"n": "quorum.n", **_LIVE, "durability": "storage.durability"}
"""What `kvctl config explain` can suppose."""
_GIVEN_BY_KVCTL = frozenset({"cluster_id", "former_clusters", "made_at", "ports_chosen"})

SET_LIVE = "run `kvctl config set NAME=VALUE` to change it without a restart"
SET_AT_START = "run `kvctl config set NAME=VALUE` and restart the nodes to change it"
FIXED_FOR_LIFE = (
    "recreate the cluster with `kvctl down --purge` (deletes all data) and `kvctl up`; this "
    "setting is fixed at creation"
)
MEMBERS = "run `kvctl node add` or `kvctl node rm NODE` to resize the cluster"
CAPACITY = "run `kvctl node set NODE --capacity C` to change it without downtime"
_IDENTITY = "remove the setting from the file; it is assigned automatically"
_DOWN_FIRST = "run `kvctl down`, then repeat this command; nodes read this setting only at startup"
_NAME = "remove the name from the file, or select that cluster with -c"
_WAYS_OUT = {
    "name": _NAME,
    "capacity": CAPACITY,
    **dict.fromkeys(_LIVE.values(), SET_LIVE),
    **dict.fromkeys(_GIVEN_BY_KVCTL, _IDENTITY),
}
"""By the name of a setting, or its last word; all others are fixed for life."""


class Change(NamedTuple):
    """What a cluster has, and what a file or an option asks for."""

    field: str
    """`repair.keys_per_s`, `partitions`, `n2.zone`, `--zone n2`."""
    actual: object
    wanted: object
    way_out: str
    """What to do if it is refused."""

    def refusal(self, cluster: str, *, why: str = "") -> ContradictionError:
        """The error that names the field, both values and the way out."""
        return ContradictionError(
            f"the configuration file sets {self.field} to {_shown(self.wanted)}, but cluster "
            f"{cluster!r} has {_shown(self.actual)}{why}",
            hint=self.way_out,
        )


def _shown(value: object) -> str:
    return "none" if value in (None, "") else str(value)


def refuse_identity(name: str, file: ClusterConfig) -> None:
    """Raises `ContradictionError` if a file for a new cluster has what only kvctl gives, or the
    name of another one."""
    if file.name not in ("", name):
        raise ContradictionError(
            f"the configuration file has name {file.name!r}, but the cluster is {name!r}",
            hint=_NAME,
        )
    for field in _GIVEN_BY_KVCTL:
        if getattr(file, field):
            raise ContradictionError(f"the configuration file must not set {field}", hint=_IDENTITY)


def fixed_changes(config: ClusterConfig, wanted: ClusterConfig) -> list[Change]:
    """What a file would change that cannot be applied, in the configuration's order."""
    return [one for one in _changes(config, wanted) if one.field not in APPLIED_AT_START]


def apply_at_start(
    config: ClusterConfig, wanted: ClusterConfig, *, running: bool
) -> tuple[ClusterConfig, tuple[str, ...]]:
    """The configuration with what may change while no node runs, and a sentence for each change.

    Raises `ContradictionError` naming the first change if a node is `running`.
    """
    changes = [one for one in _changes(config, wanted) if one.field in APPLIED_AT_START]
    if changes and running:
        raise changes[0]._replace(way_out=_DOWN_FIRST).refusal(config.name, why=" and is running")
    for change in changes:
        config = with_setting(config, change.field, change.wanted)
    config.validate()
    return config, tuple(
        f"{change.field} changed from {change.actual} to {change.wanted}" for change in changes
    )


_IN_WORDS = {int: "an integer", float: "a number", bool: "true or false"}


def with_setting(config: ClusterConfig, field: str, value: object) -> ClusterConfig:
    """The configuration with another value of `level`, or of `repair.keys_per_s`.

    The value may be as a person writes it. Raises `InvalidRequestError` if it is of another kind.
    """
    section_name, _, name = field.rpartition(".")
    section = getattr(config, section_name) if section_name else config
    kind = get_type_hints(type(section))[name]
    try:
        value = msgspec.convert(value, kind, strict=False)
    except (msgspec.ValidationError, UnicodeEncodeError) as error:  # bytes that are no text
        shown = field.removeprefix("quorum.")
        wanted_kind = _IN_WORDS.get(kind, f"of type {kind}")
        unit = " (milliseconds)" if name.endswith("_ms") else ""
        raise InvalidRequestError(f"{shown} must be {wanted_kind}{unit}, not {value!r}") from error
    section = msgspec.structs.replace(section, **{name: value})
    return msgspec.structs.replace(config, **{section_name: section}) if section_name else section


def with_quorum(config: ClusterConfig, quorum: QuorumConfig) -> ClusterConfig:
    """The configuration with another N, R and W; settings that are too low for that N rise."""
    least = {"limits.clock_entries": 2 * quorum.n + 4}
    if config.autoscale.enabled:
        least |= {"autoscale.min": quorum.n, "autoscale.max": quorum.n}
    values = setting_values(config)
    for field, value in least.items():
        config = with_setting(config, field, max(value, values[field]))
    return msgspec.structs.replace(config, quorum=quorum)


def with_capacities(config: ClusterConfig, capacities: Mapping[str, float]) -> ClusterConfig:
    """The configuration in which the named nodes have these capacities."""
    specs = tuple(
        msgspec.structs.replace(spec, capacity=capacities.get(spec.name, spec.capacity))
        for spec in config.nodes
    )
    return msgspec.structs.replace(config, nodes=specs)


def _changes(config: ClusterConfig, wanted: ClusterConfig) -> Iterator[Change]:
    """Every field that differs, the nodes' names first: their fields are compared by name."""
    if config.names != wanted.names:
        yield Change("nodes", ",".join(config.names), ",".join(wanted.names), MEMBERS)
    ours, theirs = setting_values(config), setting_values(wanted)
    for field in {**ours, **theirs}:
        actual, value = ours.get(field), theirs.get(field)
        name = field.rpartition(".")[2]
        is_given = field in _GIVEN_BY_KVCTL
        is_left_to_kvctl = not value and (is_given or name == "name" or name.endswith("_port"))
        if value != actual and not is_left_to_kvctl:
            way_out = _WAYS_OUT.get(field) or _WAYS_OUT.get(name, FIXED_FOR_LIFE)
            yield Change(field.removeprefix("nodes."), actual, value, way_out)


def setting_values(config: ClusterConfig) -> dict[str, Any]:
    """Every setting by its full name."""
    return dict(_flatten(msgspec.to_builtins(config)))


def _flatten(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """`quorum.n` and 3; nodes by their name."""
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from _flatten(inner, f"{path}.{name}" if path else name)
    elif isinstance(value, tuple) and all(isinstance(inner, dict) for inner in value):
        for inner in value:
            rest = {name: each for name, each in inner.items() if name != "name"}
            yield from _flatten(rest, f"{path}.{inner['name']}")
    else:
        yield path, value
