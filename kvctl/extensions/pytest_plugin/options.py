"""The plugin's options, which mean the same on the command line and in every configuration format.

The option `start_timeout` is `--kvctl-start-timeout` on the command line, which takes precedence,
and `kvctl_start_timeout` in a configuration file. A TOML file can use native types or strings.
"""

import shlex
from collections.abc import Callable
from typing import Any, Literal, NamedTuple

import pytest

import kvctl

_BOOLEANS = {
    **dict.fromkeys(("true", "t", "yes", "y", "on", "1"), True),
    **dict.fromkeys(("false", "f", "no", "n", "off", "0"), False),
}


def _parse_duration(text: str) -> float:
    from kvctl.text.durations import parse_duration  # noqa: PLC0415 - only if the option is set

    return parse_duration(text, option="kvctl_start_timeout")


def _parse_count(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def _one_of(*choices: str) -> Callable[[str], str]:
    """Return a parser that accepts only the given words."""

    def parse(text: str) -> str:
        if text not in choices:
            raise ValueError(text)
        return text

    return parse


def _parse_lines(text: str) -> list[str]:
    return [line.strip() for line in text.split("\n") if line.strip()]


def _check_engine(name: str) -> None:
    from kvctl.engine.registry import ENGINES  # noqa: PLC0415 - only if the option is set

    if name not in ENGINES:
        raise ValueError(name)


def _check_size(nodes: int) -> None:
    from kvctl_node.config import NODES_MAX  # noqa: PLC0415 - only if the option is set

    if nodes > NODES_MAX:
        raise kvctl.ConfigError(f"a cluster can have at most {NODES_MAX} nodes")


def _check_prefixes(prefixes: list[str]) -> None:
    """Validate linearizable prefixes, as part of the smallest possible configuration."""
    nodes = (kvctl.NodeSpec(name="n1"),)
    quorum = kvctl.QuorumConfig(n=1, r=1, w=1)
    kvctl.ClusterConfig(nodes, quorum=quorum, linearizable=tuple(set(prefixes))).validate()


def _check_version(version: str) -> None:
    from kvctl.extensions.cassandra.local.install import check_version  # noqa: PLC0415 - only if the option is set

    check_version(version)


def _check_settings(lines: list[str]) -> None:
    from kvctl.extensions.cassandra.local.settings import merge_settings  # noqa: PLC0415 - only if the option is set

    merge_settings({}, _split_settings(lines))


def _split_settings(lines: list[str]) -> dict[str, Any]:
    assignments = (line.partition("=") for line in lines)
    return {name.strip(): value for name, _, value in assignments}


class _Kind(NamedTuple):
    """The values that an option accepts."""

    expected: str
    parse: Callable[[str], Any]
    """Converts the value's text. Raises `ValueError`, `KeyError` or `StoreError`."""
    ini_type: Literal["string", "bool", "args", "linelist"] = "string"
    check: Callable[[Any], None] = lambda _: None
    """Validates the converted value. Raises `ValueError` or `StoreError`."""

    @property
    def is_list(self) -> bool:
        return self.ini_type in ("args", "linelist")


_TEXT = _Kind("a string", str)
_INTEGER = _Kind("an integer", int)
_COUNT = _Kind("a positive integer", _parse_count)
_SIZE = _COUNT._replace(check=_check_size)
_ENGINE = _Kind("builtin or cassandra", str, check=_check_engine)
_MODE = _Kind("sloppy or strict", _one_of("sloppy", "strict"))
_VERSION = _TEXT._replace(check=_check_version)
_DURATION = _Kind("a duration", _parse_duration)
_FLAG = _Kind("true or false", lambda text: _BOOLEANS[text.lower()], "bool")
_TRANSACTIONS = _Kind("reject or batch", _one_of("reject", "batch"))
_PREFIXES = _Kind(
    "a list of key prefixes", lambda text: shlex.split(text) or [""], "args", _check_prefixes
)
_LINES = _Kind("a list of settings", _parse_lines, "linelist", _check_settings)

_OPTIONS: dict[str, tuple[_Kind, str, str]] = {
    "engine": (_ENGINE, "ENGINE", "Engine of all test clusters: builtin (default) or cassandra."),
    "nodes": (_SIZE, "NODES", "Number of nodes in the shared cluster."),
    "replicas": (_SIZE, "REPLICAS", "Replication factor (N) of the shared cluster."),
    "r": (_SIZE, "R", "Read quorum (R) of the shared cluster."),
    "w": (_SIZE, "W", "Write quorum (W) of the shared cluster."),
    "mode": (
        _MODE,
        "MODE",
        "Quorum mode of the shared cluster. sloppy: fallback nodes count toward W, and toward R if "
        "they have the key. strict: only primary replicas do.",
    ),
    "start_timeout": (
        _DURATION,
        "DURATION",
        "Time to wait for a test cluster to start or recover, such as 90s or 2m (default: 30s).",
    ),
    "linearizable": (
        _PREFIXES,
        "PREFIX",
        "Prefix of the linearizable keys in all test clusters. '' matches every key.",
    ),
    "transactions": (
        _TRANSACTIONS,
        "MODE",
        "How kvctl_env handles a MULTI/EXEC that cannot be atomic: reject (default) or batch.",
    ),
    "scripts": (
        _FLAG,
        "",
        "Enable Lua scripts in the Redis gateway of kvctl_env. REDIS_URL then has a password.",
    ),
    "env": (_FLAG, "", "Apply the kvctl_env fixture to every test that uses a test cluster."),
    "runs": (_COUNT, "COUNT", "Number of runs of every @kvctl.simulate test, instead of its own."),
    "seed": (_INTEGER, "SEED", "Seed of every @kvctl.simulate test, instead of its own."),
    "cassandra_version": (
        _VERSION,
        "VERSION",
        "Version of the Cassandra test clusters: 4.1 or 5.0 (default).",
    ),
    "schema": (
        _TEXT,
        "FILE",
        "CQL file that the Cassandra test clusters start with, and return to between tests.",
    ),
    "set": (
        _LINES,
        "NAME=VALUE",
        "Setting of the Cassandra test clusters, as for `kvctl up --set`.",
    ),
}
"""The kind, metavariable and help text of each option."""

_VALUES = pytest.StashKey[dict[str, Any]]()


def register(parser: pytest.Parser) -> None:
    """Add every option to the command line and to the configuration file."""
    group = parser.getgroup("kvctl")
    for name, (kind, metavar, help) in _OPTIONS.items():
        flag, ini_help = f"--kvctl-{name.replace('_', '-')}", help
        if kind is _FLAG:
            group.addoption(flag, action="store_true", default=None, help=help)
        elif kind.is_list:
            group.addoption(flag, metavar=metavar, action="append", help=f"{help} Repeatable.")
            ini_help += " One per line." if kind is _LINES else " Separate several with spaces."
        else:
            group.addoption(flag, metavar=metavar, help=help)
        parser.addini(f"kvctl_{name}", ini_help, type=kind.ini_type)


def load(config: pytest.Config) -> None:
    """Read and validate all options. Raises `pytest.UsageError`."""
    values = config.stash[_VALUES] = {}
    table = _toml_table(config)
    for name, (kind, _, _) in _OPTIONS.items():
        key = f"kvctl_{name}"
        typed = _convert(key, kind, config.getoption(key))
        saved = _convert(key, kind, table[key] if key in table else _read_ini(config, key, kind))
        if name == "set":
            typed = [*(saved or ()), *(typed or ())]
        elif name == "schema":
            typed = typed and config.invocation_params.dir / typed
            saved = saved and (config.inipath.parent if config.inipath else config.rootpath) / saved
        if (value := saved if typed is None else typed) is not None:
            values[name] = value


def given(config: pytest.Config, *names: str) -> dict[str, Any]:
    """Return those of the named options that are set."""
    values = config.stash[_VALUES]
    return {name: values[name] for name in names if name in values}


def is_on(config: pytest.Config, name: str) -> bool:
    """Return whether a boolean option is true."""
    return bool(config.stash[_VALUES].get(name))


def configured_engine(config: pytest.Config) -> dict[str, str]:
    """Return the `engine` argument for `kvctl.Cluster`, if it is set."""
    return given(config, "engine")


def configured_start_timeout(config: pytest.Config) -> float | None:
    """Return the start-up timeout in seconds, if it is set."""
    return config.stash[_VALUES].get("start_timeout")


def with_common_options(config: pytest.Config, options: dict[str, Any]) -> dict[str, Any]:
    """Complete the arguments of `kvctl.Cluster` with the settings that apply to all test clusters.

    Cassandra accepts conditions on any key, so the configured prefixes do not apply to it.
    """
    options = configured_engine(config) | options
    if (timeout_s := configured_start_timeout(config)) is not None:
        options.setdefault("timeout_s", timeout_s)
    if options.get("engine") != "cassandra":
        return given(config, "linearizable") | options
    settings = _split_settings(config.stash[_VALUES]["set"]) | dict(options.get("settings") or {})
    return given(config, "cassandra_version", "schema") | options | {"settings": settings}


def _toml_table(config: pytest.Config) -> dict[str, Any]:
    """Return the settings in a TOML configuration file that `-o` does not override.

    `Config.getini` accepts only one TOML type per setting, and reads '' as an empty list.
    """
    path = config.inipath
    if path is None or path.suffix != ".toml":
        return {}
    import tomllib  # noqa: PLC0415 - only for projects with a TOML file

    document = tomllib.loads(path.read_text(encoding="utf-8"))
    if path.name in ("pytest.toml", ".pytest.toml"):
        settings = document.get("pytest", {})
    else:
        table = document.get("tool", {}).get("pytest", {})
        settings = table.get("ini_options", table)
    overridden = {item.partition("=")[0] for item in config.getoption("override_ini") or ()}
    return {key: value for key, value in settings.items() if key not in overridden}


def _read_ini(config: pytest.Config, key: str, kind: _Kind) -> object:
    try:
        return config.getini(key)
    except (TypeError, ValueError, pytest.UsageError) as error:
        raise pytest.UsageError(f"{key} must be {kind.expected}: {error}") from error


def _convert(key: str, kind: _Kind, raw: object) -> Any:
    """Return the value of an option, or None if it is not set."""
    if raw is None or raw == [] or (raw == "" and kind is not _PREFIXES):
        return None
    problem = pytest.UsageError(f"{key} must be {kind.expected}, not {raw!r}")
    is_parsed = kind.is_list and isinstance(raw, list) and all(type(item) is str for item in raw)
    parsable_types = (str,) if kind.is_list else (str, int, float)
    if not is_parsed and not isinstance(raw, parsable_types):
        raise problem
    try:
        value = raw if is_parsed else kind.parse(str(raw))
        kind.check(value)
    except (ValueError, KeyError) as error:
        raise problem from error
    except kvctl.StoreError as error:
        message = error.message if key in error.message else f"invalid {key}: {error.message}"
        raise pytest.UsageError("; ".join(filter(None, (message, error.hint)))) from error
    return value
