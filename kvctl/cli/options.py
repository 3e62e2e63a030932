"""Options and arguments that several commands share, and the words that a shell completes for them.

Where nothing is offered, the shell completes files, which is wrong for everything listed here. It
asks at every press of the tab key, so one small file is read, and no node is asked.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Annotated, Literal

from msgspec import Struct

from kvctl.cli.parameters import Between, Known, Seconds
from kvctl.paths import cluster_names, open_cluster
from kvctl_node.config import NODES_MAX
from kvctl_node.errors import InvalidRequestError, StoreError

# ------------------------------------------------------------------ words that are known


def known_clusters(_: str | None) -> Iterable[str]:
    return cluster_names()


def known_nodes(cluster: str | None) -> Sequence[str]:
    """Names of nodes, and `@b` for all of the data center b; none if there is no cluster."""
    try:
        config = open_cluster(cluster)[1]
    except StoreError:
        return ()
    return [*config.names, *(f"@{center}" for center in config.replicas)]


def known_centers(cluster: str | None) -> Iterable[str]:
    return (name[1:] for name in known_nodes(cluster) if name.startswith("@"))


def among(words: Iterable[str]) -> Known:
    return lambda _: words


def known_settings(names: Iterable[str]) -> Known:
    """`NAME=`, and the values if there are only a few."""
    few = {"mode": ("sloppy", "strict"), "durability": ("os", "fsync")}
    return lambda _: (f"{one}={each}" for one in names for each in few.get(one, ("",)))


# ------------------------------------------------------------------ options

Mode = Literal["sloppy", "strict"]
"""Who may count toward R and W."""
Level = Literal["local", "quorum", "each"]
"""In which data centers a request needs a quorum."""
NODE_COUNT = Between(1, NODES_MAX)

Key = Annotated[bytes, "KEY", "Key (UTF-8 text, up to 1 KiB)."]
Prefix = Annotated[bytes, "PREFIX", "Key prefix to match (default: all keys)."]
Limit = Annotated[int | None, "Maximum number of keys to list.", Between(1)]
Via = Annotated[
    str | None, "NODE", "Node to send the request to, without failing over to another.", known_nodes
]
RequestMode = Annotated[
    Mode | None,
    "Quorum mode for this request. `sloppy`: fallback nodes count toward R and W. "
    "`strict`: only primary replicas do.",
]
ReadQuorum = Annotated[
    int | None, "-r", "Read quorum: the number of replicas that must respond.", Between(1)
]
WriteQuorum = Annotated[
    int | None, "-w", "Write quorum: the number of replicas that must acknowledge.", Between(1)
]
Context = Annotated[
    str | None,
    "TOKEN",
    "Causal context from an earlier `get`. Overwrites only the versions that read returned.",
]
Trace = Annotated[Path | None, "File to append a trace of the request to, in OTLP JSON format."]
Target = Annotated[
    str, "URL", "External store to use, such as redis://HOST:PORT or cassandra://HOST."
]
For = Annotated[Seconds | None, "Time after which the action is undone automatically, such as 10s."]
Explain = Annotated[bool, "Print an explanation of the output to stderr."]


class At(Struct, frozen=True):
    """Where requests are made, in a cluster of several data centers."""

    level: Annotated[
        Level | None,
        "Consistency level, instead of -r or -w. `local`: a majority of the replicas in one data "
        "center. `quorum`: a majority of all replicas. `each`: a majority in every data center.",
    ] = None
    dc: Annotated[
        str | None,
        "DC",
        "Data center to send requests to, as long as it is reachable.",
        known_centers,
    ] = None

    def refuse_with(self, r: int | None, w: int | None) -> None:
        """Raises `InvalidRequestError` if there is a level and a number of replicas."""
        if self.level is not None and (r, w) != (None, None):
            raise InvalidRequestError(
                "--level cannot be combined with -r or -w",
                hint="use --level to choose which data centers need a quorum, or -r and -w to "
                "count replicas in any data center",
            )


EVERYWHERE = At()

# ------------------------------------------------------------------ checks


def refuse_together(**given: object) -> None:
    """Raises `InvalidRequestError` if several of these options were given: only one can be."""
    were_given = [name for name, value in given.items() if value is not None and value is not False]
    named = [f"--{name.strip('_').replace('_', '-')}" for name in were_given]
    if len(named) > 1:
        listed = f"{', '.join(named[:-1])} and {named[-1]}"
        raise InvalidRequestError(f"{listed} cannot be used together")


def refuse_file(directory: Path, hint: str) -> None:
    """Raises `InvalidRequestError` if a file is where a directory was named, or a part of its path.

    `hint` says what to name instead.
    """
    place = next(place for place in (directory, *directory.parents) if place.exists())
    if not place.is_dir():
        raise InvalidRequestError(f"{place} is a file, not a directory", hint=hint)
