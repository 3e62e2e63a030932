"""Reading and writing the cluster configuration, as user-written TOML or as `cluster.json`."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import IO, Any, NamedTuple

import msgspec

from kvctl_node.config import ClusterConfig
from kvctl_node.config.dc_defaults import ExplicitSettings, apply_dc_defaults
from kvctl_node.config.parsing import (
    DECODE_ERRORS,
    describe_decode_error,
    normalize_text,
    read_json,
    read_toml,
)
from kvctl_node.config.sections import AutoscaleConfig
from kvctl_node.config.suggestions import simplify_reason, unknown_field_hint
from kvctl_node.errors import ConfigError

_BYTES_MAX = 16 * 1024 * 1024
_JSON_DECODER = msgspec.json.Decoder(ClusterConfig)
"""Created on import, because msgspec crashes if two threads create the first decoder concurrently.
"""


def parse_config(
    text: bytes, *, toml: bool, source: str, warn: Callable[[str], None] | None = None
) -> ClusterConfig:
    """Decode and validate a TOML or JSON configuration.

    `warn` receives the warnings about a valid configuration. Raises `ConfigError`. Both kinds of
    message identify the input as `source`.
    """
    warnings: list[str] = []
    try:
        if toml:
            config = read_toml(text, ClusterConfig)
            if any(spec.dc for spec in config.nodes):
                explicit = read_toml(text, ExplicitSettings)
                config = apply_dc_defaults(config, explicit, warnings.append)
        else:
            config = read_json(text, _JSON_DECODER)
    except DECODE_ERRORS as error:
        reason = simplify_reason(describe_decode_error(error, text))
        if reason == "missing required field `nodes`":
            raise ConfigError(
                f"{source} does not define any nodes",
                hint='add a [[nodes]] section for each node, with a name such as name = "n1"',
            ) from error
        raise ConfigError(
            f"{source} is not a valid configuration: {reason}",
            hint=unknown_field_hint(error, ClusterConfig),
        ) from error
    try:
        config.validate()
    except ConfigError as error:
        raise ConfigError(f"{source}: {error.message}", hint=error.hint) from error
    if warn is not None:
        for warning in warnings:
            warn(f"{source}: {warning}")
    return config


class ConfigFile(NamedTuple):
    """A valid configuration, and the text that it was read from."""

    config: ClusterConfig
    text: bytes
    is_toml: bool

    def written(self) -> dict[str, Any]:
        """Return the settings that the text spells out, without the defaults."""
        if self.is_toml:
            return read_toml(self.text, dict)
        return read_json(self.text, msgspec.json.Decoder(dict))


def load_config(path: Path, *, warn: Callable[[str], None] | None = None) -> ClusterConfig:
    """Read a TOML or JSON configuration file. Raises `ConfigError`."""
    return load_config_file(path, warn=warn).config


def load_config_file(path: Path, *, warn: Callable[[str], None] | None = None) -> ConfigFile:
    """Like `load_config`, but keep the text."""
    try:
        with path.open("rb") as file:
            return read_config(file, str(path), warn=warn)
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from error


def read_config(
    stream: IO[bytes], source: str, *, warn: Callable[[str], None] | None = None
) -> ConfigFile:
    """Read a configuration from a file or a pipe. Raises `ConfigError` or `OSError`.

    It is JSON if `source` ends in `.json` or the text starts with a brace, which TOML never does.
    """
    text = stream.read(_BYTES_MAX + 1)
    if len(text) > _BYTES_MAX:
        raise ConfigError(f"{source} is larger than {_BYTES_MAX >> 20} MiB")
    is_json = source.lower().endswith(".json")
    with suppress(*DECODE_ERRORS):  # `parse_config` reports it.
        is_json = is_json or normalize_text(text).lstrip().startswith(b"{")
    config = parse_config(text, toml=not is_json, source=source, warn=warn)
    return ConfigFile(config, text, not is_json)


def encode_config(config: ClusterConfig) -> bytes:
    """Encode a configuration as JSON that `load_config` can read.

    Newer settings are omitted unless they are in use, so that programs that still run an earlier
    release reject only the clusters that use them.
    """
    fields = msgspec.structs.asdict(config)
    if not config.linearizable:
        del fields["linearizable"]
    fields["autoscale"] = msgspec.structs.asdict(config.autoscale)
    for name in ("speedup", "host_cpu_max"):
        if fields["autoscale"][name] == getattr(AutoscaleConfig(), name):
            del fields["autoscale"][name]
    return msgspec.json.format(msgspec.json.encode(fields), indent=2)
