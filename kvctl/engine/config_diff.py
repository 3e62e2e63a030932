"""Field-by-field comparison of a configuration file with an existing cluster.

Every field that the file spells out is compared, including those of sections and nodes, so no
change is silently ignored. An omitted field is never a conflict. There are three kinds of change:

* **Applied at startup** (`APPLIED_AT_START`): settings that may differ between nodes and that
  existing data does not depend on. They are saved only while no node is running, and one that the
  file omits then returns to its default.
* **Applied live** by `kvctl config set`: R, W, the quorum mode and `allow_stale`.
* **Rejected**: all other fields, because data on disk or guarantees to clients depend on them.
  Examples are the number of token ranges, the nodes, and the retry window.

A port of 0 or an empty cluster name in the file lets kvctl choose the value.
"""

from collections.abc import Container, Iterator, Mapping
from typing import Any, NamedTuple, get_type_hints

import msgspec

from kvctl.errors import ContradictionError
from kvctl.text.command_hints import quote_prefixes
from kvctl.text.node_names import join_with_and
from kvctl_node.advice import Advice, Hint
from kvctl_node.config import AutoscaleConfig, ClusterConfig, QuorumConfig, StorageConfig
from kvctl_node.config.fixed_settings import second_cluster_hint
from kvctl_node.config.parsing import is_integer
from kvctl_node.config.sections import default_durability
from kvctl_node.errors import InvalidRequestError

DURABILITY = "storage.durability"
APPLIED_AT_START = frozenset(
    {
        DURABILITY,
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
        "timing.gossip_fanout",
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
"""The settings that can change on an existing cluster, and take effect when a node starts.

`repair.reap_grace_ms` and `timing.hint_ttl_ms` are excluded, because hints stored under the old
values may still exist. Size limits are excluded, because stored data may exceed the new limit.
"""
_LIVE = {"r": "quorum.r", "w": "quorum.w", "mode": "quorum.mode", "allow_stale": "allow_stale"}
CHANGEABLE = {
    **_LIVE,
    "durability": DURABILITY,
    **{name: name for name in sorted(APPLIED_AT_START - {DURABILITY})},
}
"""The full names of the settings that `kvctl config set` can change, by command-line name."""
EXPLAINED = {"n": "quorum.n", **_LIVE, "durability": DURABILITY}
"""The full names of the settings that `kvctl config explain` can vary, by command-line name."""
_GENERATED_FIELDS = ("cluster_id", "former_clusters", "made_at", "ports_chosen")
_IDENTITY_FIELDS = ("name", "members_changed", *_GENERATED_FIELDS)

SET_LIVE_HINT = Advice("run {} to change it without a restart", ("config", "set", "NAME=VALUE"))
SET_AT_START_HINT = Advice(
    "run {} and restart the nodes to change it", ("config", "set", "NAME=VALUE")
)
IMMUTABLE_HINT = Advice(
    "create a second cluster with {}; this setting is fixed at creation", ("-c", "NAME", "up")
)
PREFIXES_HINT = Advice(
    "move to a second cluster: run {}, {} and {}",
    ("backup", "DIR"),
    ("-c", "NAME", "up", "--linearizable", "PREFIX"),
    ("-c", "NAME", "restore", "DIR"),
)
RESIZE_HINT = Advice("run {} or {} to resize the cluster", ("node", "add"), ("node", "rm", "NODE"))
CAPACITY_HINT = Advice(
    "run {} to change it without downtime", ("node", "set", "NODE", "--capacity", "C")
)
_GENERATED_HINT = "remove the setting from the file; it is assigned automatically"
_STOP_FIRST_HINT = Advice(
    "run {}, then repeat this command; nodes read this setting only at startup", ("down",)
)
_NAME_HINT = "remove the name from the file, or select that cluster with -c"
_HINTS: dict[str, Hint] = {
    "name": _NAME_HINT,
    "linearizable": PREFIXES_HINT,
    "capacity": CAPACITY_HINT,
    **dict.fromkeys(_LIVE.values(), SET_LIVE_HINT),
    **dict.fromkeys(_GENERATED_FIELDS, _GENERATED_HINT),
}
"""Error hints by a setting's full name or last component. Other settings are immutable."""


class ConfigDifference(NamedTuple):
    """A field's current value, and the value that a file or option requests."""

    field: str
    """The field or option, such as `repair.keys_per_s`, `partitions`, `n2.zone` or `--zone n2`."""
    actual: object
    requested: object
    hint: Hint
    """The hint to show if the change is rejected."""

    def to_error(self, cluster: str, *, why: str = "") -> ContradictionError:
        """Return an error that names the field and both values, and includes the hint."""
        return ContradictionError(
            f"the configuration file sets {self.field} to {format_setting(self.requested)}, "
            "but cluster "
            f"{cluster!r} has {format_setting(self.actual)}{why}",
            hint=self.hint,
        )


def fixed_setting_hint(field: str, value: object) -> Hint:
    """Return the hint for an attempt to change a setting that is fixed at creation."""
    if field in _IDENTITY_FIELDS or field.startswith(("nodes.", "replicas.")):
        return IMMUTABLE_HINT  # A file with only this line would be rejected.
    if field == "linearizable":
        return PREFIXES_HINT
    text = str(value)
    literal = text if is_integer(text) else msgspec.json.encode(text).decode()
    return f"this setting is fixed at creation, so {second_cluster_hint(field, literal)}"


def format_setting(value: object) -> str:
    if isinstance(value, tuple):
        value = quote_prefixes(value)
    return "none" if value in (None, "") else str(value)


def reject_identity_fields(name: str, file: ClusterConfig) -> None:
    """Check the configuration file of a new cluster.

    Raises `ContradictionError` if the file sets a field that kvctl generates, or names a different
    cluster. The error lists all such fields.
    """
    is_misnamed = file.name not in ("", name)
    if generated := [field for field in _GENERATED_FIELDS if getattr(file, field)]:
        fields = join_with_and(["name", *generated] if is_misnamed else generated)
        ports = ", and also the nodes' ports to get free ones" if file.ports_chosen else ""
        raise ContradictionError(
            f"the configuration file for a new cluster must not set {fields}",
            hint=f"remove {fields} from the file{ports}",
        )
    if is_misnamed:
        raise ContradictionError(
            f"the configuration file is for cluster {file.name!r}, but the cluster is {name!r}",
            hint=_NAME_HINT,
        )


def immutable_changes(
    config: ClusterConfig, requested: ClusterConfig, written: Container[str] | None = None
) -> list[ConfigDifference]:
    """Return the file's changes that cannot be applied, in configuration order.

    `written` holds the settings that the file spells out, or is None to compare all settings.
    """
    changes = _differences(config, requested, written)
    return [change for change in changes if change.field not in APPLIED_AT_START]


def apply_at_start(
    config: ClusterConfig,
    requested: ClusterConfig,
    written: Container[str] | None = None,
    *,
    running: bool,
) -> tuple[ClusterConfig, tuple[str, ...]]:
    """Apply the file's startup settings, and return the configuration and a message per change.

    These settings cannot change while the cluster is `running`. In that case, raises
    `ContradictionError`, which names the first change.
    """
    # A stopped cluster compares all settings, so that an omitted one returns to its default.
    differences = _differences(config, requested, written if running else None)
    changes = [change for change in differences if change.field in APPLIED_AT_START]
    if changes and running:
        raise (
            changes[0]._replace(hint=_STOP_FIRST_HINT).to_error(config.name, why=" and is running")
        )
    for change in changes:
        config = with_setting(config, change.field, change.requested)
    config.validate()
    return config, tuple(
        f"{change.field} changed from {change.actual} to {change.requested}" for change in changes
    )


_TYPE_NAMES = {int: "an integer", float: "a number", bool: "true or false"}


def with_setting(config: ClusterConfig, field: str, value: object) -> ClusterConfig:
    """Return the configuration with a new value for a field such as `repair.keys_per_s`.

    A string is converted to the field's type. Raises `InvalidRequestError` if the value cannot be
    converted.
    """
    section_name, _, name = field.rpartition(".")
    section = getattr(config, section_name) if section_name else config
    kind = get_type_hints(type(section))[name]
    try:
        value = msgspec.convert(value, kind, strict=False)
    except (
        msgspec.ValidationError,
        UnicodeEncodeError,
    ) as error:  # the string is not valid Unicode
        display_name = field.removeprefix("quorum.")
        type_name = _TYPE_NAMES.get(kind, f"of type {kind}")
        unit = " (milliseconds)" if name.endswith("_ms") else ""
        raise InvalidRequestError(
            f"{display_name} must be {type_name}{unit}, not {value!r}"
        ) from error
    section = msgspec.structs.replace(section, **{name: value})
    return msgspec.structs.replace(config, **{section_name: section}) if section_name else section


def with_quorum(config: ClusterConfig, quorum: QuorumConfig) -> ClusterConfig:
    """Return the configuration with a new quorum, raising any limits that are too low for its N."""
    minimums = {"limits.clock_entries": 2 * quorum.n + 4}
    if config.autoscale.enabled:
        minimums |= {"autoscale.min": quorum.n, "autoscale.max": quorum.n}
    values = setting_values(config)
    for field, value in minimums.items():
        config = with_setting(config, field, max(value, values[field]))
    return msgspec.structs.replace(config, quorum=quorum)


def with_capacities(config: ClusterConfig, capacities: Mapping[str, float]) -> ClusterConfig:
    """Return the configuration with new capacities for the named nodes."""
    specs = tuple(
        msgspec.structs.replace(spec, capacity=capacities.get(spec.name, spec.capacity))
        for spec in config.nodes
    )
    return msgspec.structs.replace(config, nodes=specs)


def _differences(
    config: ClusterConfig, requested: ClusterConfig, written: Container[str] | None
) -> Iterator[ConfigDifference]:
    """Yield every field that differs.

    The node list comes first, because the remaining node fields are matched by node name.
    """
    if set(config.names) != set(requested.names):
        yield ConfigDifference(
            "nodes", ",".join(config.names), ",".join(requested.names), RESIZE_HINT
        )
    current_values, requested_values = setting_values(config), setting_values(requested)
    for field in {**current_values, **requested_values}:
        if written is not None and field not in written:
            continue
        actual, value = current_values.get(field), requested_values.get(field)
        name = field.rpartition(".")[2]
        is_generated = field in _GENERATED_FIELDS or field == "members_changed"
        is_unset = not value and (is_generated or name == "name" or name.endswith("_port"))
        if value != actual and not is_unset:
            hint = _HINTS.get(field) or _HINTS.get(name) or fixed_setting_hint(field, value)
            yield ConfigDifference(field.removeprefix("nodes."), actual, value, hint)


def setting_values(config: ClusterConfig) -> dict[str, Any]:
    """Return the value of every setting by its full name."""
    return dict(_flatten(msgspec.to_builtins(config)))


def customized_settings(config: ClusterConfig) -> dict[str, tuple[Any, Any]]:
    """Return the value and the default of each setting that differs from its default.

    This excludes the nodes, the quorum, the replication factors and the cluster's identity.
    """
    base = ClusterConfig((), storage=StorageConfig(default_durability()))
    defaults, values = setting_values(with_quorum(base, config.quorum)), setting_values(config)
    return {
        name: (values[name], default)
        for name, default in defaults.items()
        if values[name] != default and name not in _IDENTITY_FIELDS
    }


def setting_names(document: Mapping[str, Any]) -> frozenset[str]:
    """Return the full names of the settings in a decoded configuration file."""
    return frozenset(name for name, _ in _flatten(document))


def _flatten(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yield pairs such as `("quorum.n", 3)`. The fields of a node are nested under its name."""
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from _flatten(inner, f"{path}.{name}" if path else name)
    elif path == "nodes":
        for inner in value:
            rest = {name: item for name, item in inner.items() if name != "name"}
            yield from _flatten(rest, f"{path}.{inner['name']}")
    else:
        yield path, value
