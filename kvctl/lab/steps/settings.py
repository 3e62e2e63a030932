"""What a run is built from, as it stands in the first line of a file.

    cluster nodes=5 seed=7 r=1 w=1 mode=strict timing.gossip_interval_ms=500

`nodes` and `seed` are numbers, and `n`, `r`, `w` and `mode` are the quorum. `dc` has a letter for
the data center of each node, as in `aaabbb`, and `zones` one for its zone. All else has the names
of a configuration file.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

import msgspec

from kvctl.lab.steps.in_flight import quoted
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import majority, usual_replicas
from kvctl_node.config.loader import parse_config
from kvctl_node.errors import ConfigError

CLUSTER = "cluster"
"""The first word of the line that has the settings."""
NODES = 3
QUORUM = ("n", "r", "w", "mode")
USUAL = {
    "partitions": 64,
    # A comparison begins when somebody asks for it, and then goes on at once.
    "repair": {"compare_interval_ms": 0, "keys_per_s": 10_000_000},
    "limits": {"writes_told_per_s": 0},
    "cluster_id": "lab",
}


class Settings(NamedTuple):
    """A cluster, and the seed of all chance in it."""

    config: ClusterConfig
    seed: int
    words: tuple[str, ...] = ()
    """As they were given: NAME=VALUE."""

    @property
    def line(self) -> str:
        """The line that says so."""
        return " ".join((CLUSTER, *map(quoted, self.words)))


def read_settings(words: Iterable[str] = ()) -> Settings:
    """The settings that these words make. Raises `ConfigError`."""
    words = tuple(words)
    given = read_pairs(words)
    seed = _number(given, "seed", 0)
    centers, zones = given.pop("dc", ""), given.pop("zones", "")
    count = _number(given, "nodes", len(centers or zones) or NODES)
    document: dict[str, Any] = {**msgspec.json.decode(msgspec.json.encode(USUAL))}
    names = [f"n{number}" for number in range(1, count + 1)]
    document["nodes"] = [
        {"name": name, "dc": centers[place : place + 1], "zone": zones[place : place + 1]}
        for place, name in enumerate(names)
    ]
    document["quorum"] = _quorum(count, centers)
    if centers:
        document["replicas"] = usual_replicas(centers)
    for name, value in given.items():
        whole = f"quorum.{name}" if name in QUORUM else name
        section, _, field = whole.partition(".")
        if not field:
            document[section] = value
        elif isinstance(document.setdefault(section, {}), dict):
            document[section][field] = value
        else:
            raise ConfigError(f"unknown setting {name!r}")
    config = parse_config(msgspec.json.encode(document), toml=False, source="the `cluster` line")
    return Settings(config, seed, words)


def _quorum(nodes: int, centers: str) -> dict[str, int]:
    n = sum(usual_replicas(centers).values()) if centers else min(3, nodes)
    return {"n": n, "r": majority(n), "w": majority(n)}


def read_pairs(words: Iterable[str]) -> dict[str, str]:
    """Name → value, of words such as `r=1`. Raises `ConfigError`."""
    pairs = {}
    for word in words:
        name, equals, value = word.partition("=")
        if not (name and equals and value):
            raise ConfigError(f"invalid setting {word!r}", hint="use NAME=VALUE, such as `r=1`")
        pairs[name] = value
    return pairs


def _number(given: dict[str, str], name: str, usual: int) -> int:
    text = given.pop(name, str(usual))
    if not text.isdecimal():
        raise ConfigError(f"{name} must be a non-negative integer, not {text!r}")
    return int(text)
