"""Reading and writing the cluster configuration, as user-written TOML or as `cluster.json`."""

from contextlib import suppress
from pathlib import Path
from typing import IO, Any, NamedTuple

import msgspec

from kvctl_node.config import ClusterConfig
from kvctl_node.config.dc_defaults import ExplicitSettings, apply_dc_defaults
from kvctl_node.config.forced_removals import REMOVALS_FILE, ForcedRemoval, Removals
from kvctl_node.config.parsing import (
    DECODE_ERRORS,
    describe_decode_error,
    json_error_line,
    normalize_text,
    read_json,
    read_toml,
)
from kvctl_node.config.permissions import hint_if_denied
from kvctl_node.config.suggestions import simplify_reason, top_level_hint, unknown_field_hint
from kvctl_node.errors import ConfigError

_BYTES_MAX = 16 * 1024 * 1024
_JSON_DECODER = msgspec.json.Decoder(ClusterConfig, strict=False)
"""Created on import, because msgspec crashes if two threads create the first decoder concurrently.
"""


def parse_config(text: bytes, *, toml: bool, source: str) -> ClusterConfig:
    """Decode and validate a TOML or JSON configuration.

    Raises `ConfigError`, whose message identifies the input as `source`.
    """
    try:
        if toml:
            config = read_toml(text, ClusterConfig)
            if any(spec.dc for spec in config.nodes):
                explicit = read_toml(text, ExplicitSettings)
                config = apply_dc_defaults(config, explicit)
        else:
            config = read_json(text, _JSON_DECODER)
    except DECODE_ERRORS as error:
        raise _invalid_config_error(source, error, text, toml=toml) from error
    try:
        config.validate()
    except ConfigError as error:
        raise ConfigError(f"{source}: {error.message}", hint=error.advice) from error
    return config


def _invalid_config_error(source: str, error: Exception, text: bytes, *, toml: bool) -> ConfigError:
    with suppress(UnicodeDecodeError):  # In that case, it is the error to describe.
        text = normalize_text(text)
    cause = describe_decode_error(error, text)
    reason = simplify_reason(cause)
    if line := json_error_line(error, text):
        reason = f"line {line}: {reason}"
    if cause == "Object missing required field `nodes`":
        return ConfigError(
            f"{source} does not define any nodes",
            hint='add a [[nodes]] section for each node, with a name such as name = "n1"',
        )
    hint = unknown_field_hint(error, ClusterConfig)
    if cause.endswith("`$.replicas[...]`"):  # This section accepts any name, as a data center's.
        with suppress(*DECODE_ERRORS):  # The text may have a syntax error further on.
            hint = top_level_hint(_read_document(text, toml=toml)["replicas"], ClusterConfig)
    return ConfigError(f"{source} is not a valid configuration: {reason}", hint=hint)


def _parse_without_nodes(text: bytes, *, toml: bool, source: str) -> ClusterConfig | None:
    """Decode a configuration that has settings but no `nodes`, or return None for any other.

    The result has no nodes, and can be validated only once it has some. Raises `ConfigError`.
    """
    try:
        document = _read_document(text, toml=toml)
    except DECODE_ERRORS:
        return None  # `parse_config` reports it.
    if not document or "nodes" in document:
        return None
    try:
        return msgspec.convert({**document, "nodes": []}, ClusterConfig, strict=False)
    except DECODE_ERRORS as error:
        raise _invalid_config_error(source, error, text, toml=toml) from error


def _read_document(text: bytes, *, toml: bool) -> dict[str, Any]:
    return read_toml(text, dict) if toml else read_json(text, msgspec.json.Decoder(dict))


class ConfigFile(NamedTuple):
    """A configuration that is valid or has no nodes, and the text that it was read from."""

    config: ClusterConfig
    text: bytes
    is_toml: bool

    def written(self) -> dict[str, Any]:
        """Return the settings that the text spells out, without the defaults."""
        return _read_document(self.text, toml=self.is_toml)


def load_config(path: Path) -> ClusterConfig:
    """Read a TOML or JSON configuration file. Raises `ConfigError`."""
    return load_config_file(path).config


def load_config_file(path: Path, *, needs_nodes: bool = True) -> ConfigFile:
    """Like `load_config`, but keep the text. See `read_config` for `needs_nodes`."""
    try:
        with path.open("rb") as file:
            return read_config(file, str(path), needs_nodes=needs_nodes)
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from error


def read_config(stream: IO[bytes], source: str, *, needs_nodes: bool = True) -> ConfigFile:
    """Read a configuration from a file or a pipe. Raises `ConfigError` or `OSError`.

    It is JSON if `source` ends in `.json` or the text starts with a brace, which TOML never does.
    Unless `needs_nodes` is set, it may omit the nodes. The caller must then add and validate them.
    """
    text = stream.read(_BYTES_MAX + 1)
    if len(text) > _BYTES_MAX:
        raise ConfigError(f"{source} is larger than {_BYTES_MAX >> 20} MiB")
    is_json = source.lower().endswith(".json")
    with suppress(*DECODE_ERRORS):  # `parse_config` reports it.
        is_json = is_json or normalize_text(text).lstrip().startswith(b"{")
    config = None if needs_nodes else _parse_without_nodes(text, toml=not is_json, source=source)
    if config is None:
        config = parse_config(text, toml=not is_json, source=source)
    return ConfigFile(config, text, not is_json)


def encode_config(config: ClusterConfig) -> bytes:
    """Encode a configuration as JSON that `load_config` can read."""
    return msgspec.json.format(msgspec.json.encode(config), indent=2)


def read_removals(cluster_directory: Path) -> Removals:
    """Return the recorded removals. Raises `ConfigError` if the file exists but is unreadable."""
    path = cluster_directory / REMOVALS_FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=dict[str, ForcedRemoval])
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise ConfigError(
            f"cannot read {path}: {error.strerror}", hint_if_denied(error, path)
        ) from error
    except DECODE_ERRORS as error:
        raise ConfigError(
            f"{path} is corrupt: {error}",
            hint="delete the file, then run `kvctl up` to start all nodes together",
        ) from error
