"""Options and arguments that several commands share, and their shell completions.

Without a completer the shell offers file names, which suit none of these options. Completers run on
every Tab press, so they read at most one small file and never contact a node.
"""

from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Annotated, Literal

from msgspec import Struct

from kvctl.cli.parameters import Between, Completer, HelpSection, Seconds, Ttl
from kvctl.engine.capabilities import BuiltinOnly, Capability
from kvctl.paths import choose_cluster, cluster_directory, cluster_names
from kvctl.terminal.streams import open_stdin
from kvctl_node.advice import Hint
from kvctl_node.config import NODES_MAX, ClusterConfig
from kvctl_node.config.data_centers import QUORUM_NAMES, Quorum
from kvctl_node.config.loader import ConfigFile, load_config, load_config_file, read_config
from kvctl_node.errors import InvalidRequestError, StoreError

STDIN_PATH = Path("-")

# ------------------------------------------------------------------ completers


def complete_clusters(_: str | None) -> Iterable[str]:
    return cluster_names()


def known_nodes(cluster: str | None) -> Sequence[str]:
    """Return the node names and `@NAME` selectors, or nothing if the cluster cannot be opened."""
    from kvctl.engine.node_selectors import node_groups  # noqa: PLC0415 - only for completion

    config = _config_if_readable(cluster)
    return [*config.names, *(f"@{name}" for name in node_groups(config))] if config else ()


def complete_dcs(cluster: str | None) -> Iterable[str]:
    config = _config_if_readable(cluster)
    return config.replicas if config else ()


def _config_if_readable(cluster: str | None) -> ClusterConfig | None:
    try:
        return load_config(cluster_directory(choose_cluster(cluster)).config_path)
    except StoreError:
        return None


def complete_from(words: Iterable[str]) -> Completer:
    return lambda _: words


def split_settings(
    settings: Iterable[str], full_name: Callable[[str], str] = str
) -> dict[str, str]:
    """Parse `NAME=VALUE` arguments into a dictionary. Raises `InvalidRequestError`."""
    parsed: dict[str, str] = {}
    for setting in settings:
        name, _, value = (part.strip() for part in setting.partition("="))
        full = full_name(name)
        if not value:
            raise InvalidRequestError(
                f"missing value for setting {name!r}", hint=f"use the form {name}=VALUE"
            )
        if parsed.setdefault(full, value) != value:
            raise InvalidRequestError(f"conflicting values for setting {name!r}")
    return parsed


def complete_settings(names: Iterable[str]) -> Completer:
    """Return a completer that offers `NAME=`, with each value for settings that have choices."""
    choices = {"mode": ("sloppy", "strict"), "durability": ("os", "fsync")}
    return lambda _: (f"{name}={value}" for name in names for value in choices.get(name, ("",)))


# ------------------------------------------------------------------ options

Mode = Literal["sloppy", "strict"]
"""The quorum mode, which determines whether fallback nodes count toward R and W."""
Level = Literal["local", "quorum", "each"]
"""The consistency level, which determines the data centers that need a quorum."""
NODE_COUNT = Between(1, NODES_MAX)

Theme = Annotated[
    Literal["dark", "light"] | None, "Color theme (default: $KVCTL_THEME, or else dark)."
]
Key = Annotated[bytes, "KEY", "Key (UTF-8 text, up to 1 KiB)."]
Prefix = Annotated[bytes, "PREFIX", "Key prefix to match (default: all keys)."]
Limit = Annotated[int | None, "Maximum number of keys to list.", Between(1)]
Via = Annotated[
    str | None, "NODE", "Node to send the request to, without failing over to another.", known_nodes
]
RequestMode = Annotated[
    Mode | None,
    "Quorum mode for this request: `sloppy` counts fallback nodes toward W, and toward R if they "
    "have the key, while `strict` counts only primary replicas.",
    Capability.QUORUM_MODES,
]
ReadQuorum = Annotated[
    Quorum | None,
    *("-r", "-R", "N"),
    "Read quorum: the number of replicas that must respond, or `one`, `quorum` or `all`.",
    lambda _: QUORUM_NAMES,
]
WriteQuorum = Annotated[
    Quorum | None,
    *("-w", "-W", "N"),
    "Write quorum: the number of replicas that must acknowledge, or `one`, `quorum` or `all`.",
    lambda _: QUORUM_NAMES,
]
Context = Annotated[
    str | None,
    "TOKEN",
    "Causal context from an earlier `get`. Only the versions returned by that `get` are "
    "overwritten. On a linearizable key, it acts as --if-revision.",
    Capability.SIBLINGS,
]
InitialTtl = Annotated[
    Ttl | None,
    "--ttl",
    "Time until the key expires, if this command creates it (default: never).",
    Capability.EXPIRY,
]
ExplainWrite = Annotated[
    bool,
    "Explain on stderr what each replica did with the write, and whether it counted.",
    BuiltinOnly("request traces"),
]
Trace = Annotated[
    Path | None,
    "File to append a trace of the request to, in OTLP JSON format.",
    BuiltinOnly("request traces"),
]
Target = Annotated[
    str, "URL", "External store to use, such as redis://HOST:PORT or cassandra://HOST."
]
For = Annotated[
    Seconds | None,
    "Time after which the action is undone automatically, such as 10s.",
    Capability.TIMED_ACTIONS,
]
IfRevision = Annotated[
    int | None,
    "Revision that the key must have. A key that does not exist has revision 0.",
    Between(0),
    Capability.REVISIONS,
]
IfValue = Annotated[bytes | None, "V", "Value that the key must have."]
CASSANDRA_OPTIONS = HelpSection("Cassandra options")
Keyspace = Annotated[
    str | None,
    "KEYSPACE",
    "Cassandra keyspace to describe (default: the one in the URL, or `kvctl`).",
    Capability.KEYSPACES,
    CASSANDRA_OPTIONS,
]
Explain = Annotated[
    bool, "Print an explanation of the output to stderr.", BuiltinOnly("explanations and dry runs")
]


class DcOptions(Struct, frozen=True):
    """The `--level` and `--dc` options for clusters with multiple data centers."""

    level: Annotated[
        Level | None,
        "Consistency level to use instead of -r or -w: `local` waits for a majority of the "
        "replicas in one data center, `quorum` for a majority of all replicas, and `each` for a "
        "majority in every data center.",
    ] = None
    dc: Annotated[
        str | None,
        "DC",
        "Data center to send requests to, as long as it can serve them.",
        complete_dcs,
    ] = None

    def reject_explicit_quorums(self, r: Quorum | None, w: Quorum | None) -> None:
        """Raise `InvalidRequestError` if `--level` is combined with `-r` or `-w`."""
        if self.level is not None and (r, w) != (None, None):
            raise InvalidRequestError(
                "--level cannot be combined with -r or -w",
                hint="use --level to choose which data centers need a quorum, or -r and -w to "
                "count replicas in any data center",
            )


DEFAULT_DC_OPTIONS = DcOptions()

# ------------------------------------------------------------------ validation


def check_mutually_exclusive(**given: object) -> None:
    """Raise `InvalidRequestError` if more than one of these options was given."""
    present = [name for name, value in given.items() if value is not None and value is not False]
    flags = [f"--{name.strip('_').replace('_', '-')}" for name in present]
    if len(flags) > 1:
        listed = f"{', '.join(flags[:-1])} and {flags[-1]}"
        raise InvalidRequestError(f"{listed} cannot be used together")


def check_directory_path(directory: Path, hint: Hint) -> None:
    """Raise `InvalidRequestError` with `hint` if `directory` or one of its parents is a file."""
    existing = next(existing for existing in (directory, *directory.parents) if existing.exists())
    if not existing.is_dir():
        raise InvalidRequestError(f"{existing} is a file, not a directory", hint=hint)


def read_config_file(file: Path) -> ConfigFile:
    """Read a configuration from a file, a pipe, or standard input if `file` is `-`.

    The file may omit the nodes (see `up_config.complete_file`). Raises `ConfigError`, or
    `InvalidRequestError` if standard input is closed or a terminal.
    """
    if file != STDIN_PATH:
        return load_config_file(file, needs_nodes=False)
    stdin = open_stdin("no configuration on standard input", "pipe one in, or specify a file")
    return read_config(stdin, "stdin", needs_nodes=False)
