"""The settings of a run, as given on the first line of a script.

    cluster nodes=5 seed=7 r=1 w=1 mode=strict timing.gossip_interval_ms=500

`nodes` and `seed` are integers, and `n`, `r`, `w` and `mode` configure the quorum. `dc` assigns
data centers with one letter per node, as in `aaabbb`, and `zones` assigns zones in the same way.
`linearizable` is a key prefix; it can be repeated, and can be empty to match every key.
All other settings have the same names as in a configuration file.
"""

from collections.abc import Iterable
from typing import Any, NamedTuple

import msgspec

from kvctl.extensions.lab.steps.in_flight import quote_arg
from kvctl_node.config import NODES_MAX, ClusterConfig
from kvctl_node.config.data_centers import default_dc_replicas, majority
from kvctl_node.config.loader import parse_config
from kvctl_node.config.parsing import DIGITS_MAX
from kvctl_node.errors import ConfigError

CLUSTER = "cluster"
"""The keyword that starts the settings line."""
LINEARIZABLE = "linearizable="
DEFAULT_NODES = 3
QUORUM = ("n", "r", "w", "mode")
DEFAULTS = {
    "partitions": 64,
    # Anti-entropy runs only on request, and is effectively unthrottled.
    "repair": {"compare_interval_ms": 0, "keys_per_s": 10_000_000},
    "limits": {"writes_told_per_s": 0},
    "cluster_id": "lab",
}


class Settings(NamedTuple):
    """The cluster configuration and random seed of a run."""

    config: ClusterConfig
    seed: int
    assignments: tuple[str, ...] = ()
    """The NAME=VALUE arguments as the user wrote them."""

    @property
    def line(self) -> str:
        """The `cluster` line that reproduces these settings."""
        return " ".join((CLUSTER, *map(quote_arg, self.assignments)))


def parse_settings(assignments: Iterable[str] = ()) -> Settings:
    """Parse NAME=VALUE arguments into settings. Raise `ConfigError` if one is invalid."""
    assignments = tuple(assignments)
    prefixes = {
        item.removeprefix(LINEARIZABLE) for item in assignments if item.startswith(LINEARIZABLE)
    }
    values = parse_assignments(item for item in assignments if not item.startswith(LINEARIZABLE))
    seed = _pop_int(values, "seed", 0)
    dcs, zones = values.pop("dc", ""), values.pop("zones", "")
    count = _pop_int(values, "nodes", len(dcs or zones) or DEFAULT_NODES)
    if count > NODES_MAX:
        raise ConfigError(f"nodes must be at most {NODES_MAX}, not {count}")
    document: dict[str, Any] = {**msgspec.json.decode(msgspec.json.encode(DEFAULTS))}
    names = [f"n{number}" for number in range(1, count + 1)]
    document["nodes"] = [
        {"name": name, "dc": dcs[index : index + 1], "zone": zones[index : index + 1]}
        for index, name in enumerate(names)
    ]
    document["quorum"] = _default_quorum(count, dcs)
    document["linearizable"] = sorted(prefixes)
    if dcs:
        document["replicas"] = default_dc_replicas(dcs)
    for name, value in values.items():
        path = f"quorum.{name}" if name in QUORUM else name
        section, _, field = path.partition(".")
        if not field:
            document[section] = value
        elif isinstance(document.setdefault(section, {}), dict):
            document[section][field] = value
        else:
            raise ConfigError(f"unknown setting {name!r}")
    config = parse_config(msgspec.json.encode(document), toml=False, source="the `cluster` line")
    if config.allow_stale:
        raise ConfigError(
            "the lab does not support allow_stale, because each step sends its request to one node",
            hint="pass `-r 1` to a get to read a single replica",
        )
    return Settings(config, seed, assignments)


def _default_quorum(nodes: int, dcs: str) -> dict[str, int]:
    n = sum(default_dc_replicas(dcs).values()) if dcs else min(3, nodes)
    return {"n": n, "r": majority(n), "w": majority(n)}


def parse_assignments(assignments: Iterable[str]) -> dict[str, str]:
    """Parse arguments such as `r=1` into a dict. Raise `ConfigError` if one is malformed."""
    pairs = {}
    for assignment in assignments:
        name, equals, value = assignment.partition("=")
        if not (name and equals and value):
            raise ConfigError(
                f"invalid setting {assignment!r}", hint="use NAME=VALUE, such as `r=1`"
            )
        pairs[name] = value
    return pairs


def _pop_int(values: dict[str, str], name: str, default: int) -> int:
    text = values.pop(name, str(default))
    if not text.isdecimal():
        raise ConfigError(f"{name} must be a non-negative integer, not {text!r}")
    if len(text) > DIGITS_MAX:
        raise ConfigError(f"{name} must have at most {DIGITS_MAX} digits")
    return int(text)
