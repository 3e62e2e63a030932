"""The settings that users can change: `cassandra.yaml`, the heap size and other JVM options.

A value is kept as the line of YAML that the user wrote, and only Cassandra interprets it. This
module rejects the settings that kvctl must control, and `settings_check` has Cassandra validate
the others.
"""

import json
import os
import re
import shlex
from collections.abc import Mapping

from kvctl_node.errors import ConfigError, InvalidRequestError

Settings = Mapping[str, str]
"""The user's values by setting name."""

HEAP = "jvm.heap_mb"
JVM_OPTIONS = "jvm.options"
DEFAULT = "default"
"""The value that removes a setting."""
DEFAULT_HEAP_MB = 1024
INITIAL_HEAP_MB = 192
"""The size at which a heap starts. It grows toward its limit only when a node needs the memory."""
_HEAP_VARIABLE = "KVCTL_CASSANDRA_HEAP_MB"
_MEGABYTES = re.compile(r"[1-9][0-9]{0,6}")
_NAME = re.compile(r"[a-z][a-z0-9_]*(\.\w+)*", re.ASCII)
_VALUE_CHARS_MAX = 10_000
_MEMTABLES_MB = 48
_DEFAULTS = {
    # With kvctl's snitch and no dynamic snitch, a read at ONE is served by the coordinator.
    "dynamic_snitch": "false",
    # Periodic sync can lose the most recently acknowledged writes when a node is killed.
    "commitlog_sync": "batch",
    "hints_flush_period": "500ms",
    "phi_convict_threshold": "5",
    "auto_snapshot": "false",
    # Every node has a replica of the roles, so it accepts logins even when it is isolated.
    "auth_read_consistency_level": "ONE",
    "read_thresholds_enabled": "true",
}
_CONTROLLED = {
    "cluster_name": "a generated name keeps the cluster from merging with another",
    "partitioner": "the ring is computed from Murmur3 tokens",
    "num_tokens|initial_token|allocate_tokens_.*": "each node's tokens are assigned by kvctl",
    "auto_bootstrap|seed_provider": "joining the ring is managed by kvctl",
    "endpoint_snitch": "data centers and racks come from `up --dc` and `up --zone`",
    "(listen|rpc|broadcast|broadcast_rpc)_(address|interface.*)|listen_on_broadcast_address": (
        "the nodes must listen on loopback addresses, behind the fault proxy"
    ),
    "(ssl_)?storage_port|native_transport_port(_ssl)?": "ports come from `up --base-port`",
    "start_native_transport": "the nodes are managed over CQL",
    "client_encryption_options": "local nodes are managed over CQL without TLS",
    "server_encryption_options": "the fault proxy must read the internode handshake",
    "data_file_directories|(commitlog|hints|saved_caches|cdc_raw|local_system_data_file)_directory": (  # noqa: E501
        "each node keeps its data in its own directory, where `wipe` and `down --purge` find it"
    ),
    "(quorum|r|w|mode)": "Cassandra has no default quorums; pass -r or -w to each command",
    "n": "replication is set per keyspace, with ALTER KEYSPACE",
}
"""The reason that kvctl rejects a setting, by a pattern for the first component of its name."""
_CONTROLLED_OPTIONS = {
    r"-Xm[sx].*|-XX:(Max|Initial)HeapSize=.*": f"the heap size comes from the setting {HEAP}",
    r"-D(kvctl\.|logback\.configurationFile|cassandra-foreground).*": (
        "nodes are monitored through their command lines and logs"
    ),
    r"-D(cassandra\.jmx\.|com\.sun\.management\.jmxremote).*": "nodetool needs the local JMX port",
    r"-Djava\.net\.preferIPv4Stack.*": "the nodes listen on ::1, behind the fault proxy",
    r"-D(cassandra\.(config|storagedir|settings)|cassandra-rackdc)\b.*": (
        "each node's configuration files are generated"
    ),
    r"-Dcassandra\.(join_ring|replace_address\w*)(=.*)?": "joining the ring is managed by kvctl",
}
_HELP_HINT = "see `kvctl help cassandra settings` for the settings that you can change"


def merge_settings(current: Settings, changes: Mapping[str, object]) -> dict[str, str]:
    """Return the settings after a change. Raises `InvalidRequestError`.

    A string is YAML, None changes nothing, and any other value is converted to YAML.
    """
    merged = dict(current)
    for name, value in changes.items():
        _check_name(name)
        if value is None:
            continue
        text = _as_text(name, value)
        if text == DEFAULT:
            merged.pop(name, None)
        else:
            _check_value(name, text)
            merged[name] = text
    return merged


def _check_name(name: str) -> None:
    is_unknown_jvm_setting = name.startswith("jvm.") and name not in (HEAP, JVM_OPTIONS)
    if not _NAME.fullmatch(name) or is_unknown_jvm_setting:
        raise InvalidRequestError(
            f"unknown setting {name[:80]!r}",
            hint=f"use a name from cassandra.yaml, {HEAP} or {JVM_OPTIONS}",
        )
    if reason := _reason(_CONTROLLED, name.partition(".")[0]):
        raise InvalidRequestError(f"cannot change {name}: {reason}", hint=_HELP_HINT)


def _reason(controlled: Mapping[str, str], text: str) -> str:
    return next((why for pattern, why in controlled.items() if re.fullmatch(pattern, text)), "")


def _as_text(name: str, value: object) -> str:
    if isinstance(value, str):
        return value.strip()
    if name == JVM_OPTIONS and isinstance(value, list | tuple):
        return shlex.join(map(str, value)) or DEFAULT
    try:
        return json.dumps(value)  # JSON is valid YAML
    except (TypeError, ValueError) as error:
        raise InvalidRequestError(f"invalid value for {name}: {error}") from error


def _check_value(name: str, text: str) -> None:
    if not (0 < len(text) <= _VALUE_CHARS_MAX and text.isprintable()):
        raise InvalidRequestError(
            f"the value of {name} must be one line of 1 to {_VALUE_CHARS_MAX:,} characters",
            hint="write a list as [a, b] and a map as {a: 1, b: 2}",
        )
    if name == HEAP and not _MEGABYTES.fullmatch(text):
        raise InvalidRequestError(f"{HEAP} must be a number of megabytes, not {text!r}")
    if name.partition(".")[0] == "authenticator" and (
        name != "authenticator" or not re.search(r"\b(Password|AllowAll)Authenticator\b", text)
    ):
        raise InvalidRequestError(
            f"cannot set {name} to {text}: kvctl can log in only with a password",
            hint="use authenticator=PasswordAuthenticator",
        )
    for option in jvm_options({name: text}):
        _check_jvm_option(option)


def _check_jvm_option(option: str) -> None:
    if not option.startswith("-"):
        raise InvalidRequestError(
            f"invalid JVM option {option!r}",
            hint="start each option with a dash, and attach its value, as in -Dname=value",
        )
    reason = _reason(_CONTROLLED_OPTIONS, option)
    if match := re.match(r"-Dcassandra\.(\w{4,})(=|$)", option):  # These override cassandra.yaml.
        reason = reason or _reason(_CONTROLLED, match[1])
    if reason:
        raise InvalidRequestError(f"cannot use the JVM option {option}: {reason}", hint=_HELP_HINT)


def jvm_options(settings: Settings) -> list[str]:
    """Return the user's JVM options. Raises `InvalidRequestError` for unbalanced quotes."""
    try:
        return shlex.split(settings.get(JVM_OPTIONS, ""))
    except ValueError as error:
        raise InvalidRequestError(f"invalid {JVM_OPTIONS}: {str(error).lower()}") from error


def chosen_heap_mb(settings: Settings) -> int | None:
    """Return the heap limit that the user chose, if any. Raises `ConfigError` if it is invalid."""
    text = settings.get(HEAP) or os.environ.get(_HEAP_VARIABLE)
    if text and not _MEGABYTES.fullmatch(text):
        raise ConfigError(
            f"invalid {_HEAP_VARIABLE} {text!r}", hint="use a number of megabytes, like 512"
        )
    return int(text) if text else None


def heap_mb(settings: Settings) -> int:
    """Return the limit of each node's heap. Raises `ConfigError`."""
    return chosen_heap_mb(settings) or DEFAULT_HEAP_MB


def yaml_settings(settings: Settings) -> dict[str, str]:
    """Return the user's `cassandra.yaml` settings, along with kvctl's defaults."""
    heap = heap_mb(settings)
    # A node holds several copies of a result page, so fail a read long before it fills the heap.
    read_limit = f"{heap * 1024 // 8}KiB"
    defaults = _DEFAULTS | {
        "local_read_size_fail_threshold": read_limit,
        "coordinator_read_size_fail_threshold": read_limit,
        # Cassandra's default is a quarter of the limit, which would make the heap grow.
        "memtable_heap_space": f"{max(min(_MEMTABLES_MB, heap // 4), 1)}MiB",
    }
    # Cassandra rejects a setting that is also given by its old name, which ends with a unit.
    renamed = {re.sub(r"_in_[a-z]+$", "", name) for name in settings}
    kept = {name: text for name, text in defaults.items() if name not in renamed}
    return kept | {name: text for name, text in settings.items() if not name.startswith("jvm.")}


def effective_settings(settings: Settings) -> dict[str, object]:
    """Return the values that kvctl passes to the nodes, by name, with JSON types where possible."""
    texts = {**yaml_settings(settings), HEAP: str(heap_mb(settings))}
    values = {name: decode_value(text) for name, text in texts.items()}
    return dict(sorted({**values, JVM_OPTIONS: settings.get(JVM_OPTIONS, "")}.items()))


def decode_value(text: str) -> object:
    """Return a YAML boolean or integer as such, and any other value as its text."""
    return json.loads(text) if re.fullmatch(r"true|false|0|-?[1-9][0-9]{0,18}", text) else text
