"""The cluster of a scenario: a new one, or one that runs already.

A new cluster has a temporary home. It is removed at the end, also after a failure or Ctrl-C; if
this process is killed, a watchdog removes it. During the play `KVCTL_HOME` points to that home, so
that every command uses that cluster.

On a running cluster, the scenario's keys get unique names, and its `[[finally]]` steps undo its
changes to nodes and links.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from typing import Literal

import msgspec

from kvctl.api import Cluster
from kvctl.demos.executor import variable_set
from kvctl.demos.scenario import Scenario
from kvctl.errors import ContradictionError
from kvctl.paths import open_cluster
from kvctl.text.escaping import quoted
from kvctl_node.config import ClusterConfig, TimingConfig

FAST = 4
"""`fast` divides the intervals of gossip, failure detection and handoff by this."""
HOME_VARIABLE = "KVCTL_HOME"


Timing = Literal["real", "fast"]
"""The intervals of a scenario's own cluster."""


@dataclass(frozen=True, slots=True)
class Stage:
    """A running cluster, ready for a scenario."""

    cluster: str
    keys: dict[str, str]
    """Key name of the scenario → the key itself."""
    sentences: list[str]
    """About the cluster, for people."""
    lives_on: bool
    """True if the cluster remains after the play, so that changes have to be undone."""


@contextmanager
def own_stage(scenario: Scenario, timing: Timing, *, timeout_s: float) -> Iterator[Stage]:
    """Make a cluster for the scenario, and remove it afterwards. Raises what `up` raises."""
    config = scenario.cluster.to_config()
    if timing == "fast":
        config = msgspec.structs.replace(config, timing=faster(config.timing))
    with Cluster(config=config, timeout_s=timeout_s) as cluster, home_set_to(str(cluster.home)):
        sentences = [
            f"Running on a temporary cluster: {_words(cluster.config)}.",
            "To watch it from another terminal: "
            f"{HOME_VARIABLE}={quoted(str(cluster.home))} kvctl dashboard",
        ]
        yield Stage(cluster.name, {key: key for key in scenario.keys}, sentences, lives_on=False)


def standing_stage(scenario: Scenario, name: str) -> Stage:
    """A running cluster.

    Raises `ClusterNotFoundError`, and `ContradictionError` if the scenario needs another quorum, or
    more nodes.
    """
    directory, config = open_cluster(name)
    _check_fits(scenario, config)
    mark = secrets.token_hex(3)
    return Stage(
        directory.name,
        {key: f"{key}-{mark}" for key in scenario.keys},
        [f"Running on cluster {directory.name!r}: {_words(config)}."],
        lives_on=True,
    )


def faster(timing: TimingConfig) -> TimingConfig:
    """The same intervals, all of them shorter; the timeouts of requests stay the same."""
    return msgspec.structs.replace(
        timing,
        gossip_interval_ms=max(1, timing.gossip_interval_ms // FAST),
        suspect_after_ms=timing.suspect_after_ms // FAST,
        link_dead_after_ms=timing.link_dead_after_ms // FAST,
        handoff_interval_ms=max(1, timing.handoff_interval_ms // FAST),
    )


def _check_fits(scenario: Scenario, config: ClusterConfig) -> None:
    wanted, quorum = scenario.cluster, config.quorum
    hint = "omit -c to run it on a temporary cluster"
    if scenario.own_cluster_only:
        raise ContradictionError(
            f"scenario {scenario.name!r} cannot run on an existing cluster: "
            "it destroys data or needs a fresh cluster",
            hint=hint,
        )
    if len(config.nodes) < wanted.nodes:
        raise ContradictionError(
            f"scenario {scenario.name!r} needs {wanted.nodes} nodes, "
            f"but cluster {config.name!r} has {len(config.nodes)}",
            hint=hint,
        )
    for letter, asked, there in (
        ("n", wanted.replicas, quorum.n),
        ("r", wanted.r, quorum.r),
        ("w", wanted.w, quorum.w),
        ("mode", wanted.mode, quorum.mode),
    ):
        if asked != there:
            raise ContradictionError(
                f"scenario {scenario.name!r} needs {letter}={asked}, "
                f"but cluster {config.name!r} has {letter}={there}",
                hint=hint
                if letter == "n"
                else f"{hint}, or run `kvctl config set {letter}={asked}`",
            )


def _words(config: ClusterConfig) -> str:
    quorum = config.quorum
    names = [spec.name for spec in config.nodes]
    nodes = f"{len(names)} nodes ({names[0]} to {names[-1]})" if names[1:] else "1 node"
    return f"{nodes}, N={quorum.n} R={quorum.r} W={quorum.w}, {quorum.mode} quorum"


def home_set_to(path: str) -> AbstractContextManager[None]:
    """`KVCTL_HOME` of this process points to `path` for the length of a `with` block."""
    return variable_set(HOME_VARIABLE, path)
