"""The cluster that a scenario runs on, which is either temporary or already running.

A temporary cluster has its own home directory, which is removed at the end, even after a failure or
Ctrl-C. If this process is killed, a watchdog removes it. `KVCTL_HOME` points to that directory
while the scenario runs, so that every command uses the temporary cluster.

On an existing cluster, the scenario's keys get unique names, and its `[[finally]]` steps undo its
changes to nodes and links.
"""

import secrets
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from typing import Any, Literal

import msgspec

from kvctl.api import Cluster
from kvctl.cluster.engine import BuiltinEngine
from kvctl.demos.command_executor import CommandResult, Execute, run_on_cluster, temporary_env
from kvctl.demos.scenario import Scenario
from kvctl.engine.base import EngineOptions
from kvctl.errors import ContradictionError
from kvctl.health.quorum_summary import describe_configured_sizes
from kvctl.paths import open_cluster
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig, TimingConfig
from kvctl_node.shell_quoting import shell_quote

FAST_FACTOR = 4
"""The factor by which `fast` timing shortens gossip, failure detection and handoff intervals."""
HOME_VARIABLE = "KVCTL_HOME"
_OMIT_CLUSTER_HINT = "omit -c to run it on a temporary cluster"


Timing = Literal["real", "fast"]
"""The timing profile of a temporary cluster."""


@dataclass(frozen=True, slots=True)
class ClusterFixture:
    """A running cluster, ready for a scenario."""

    cluster: str
    keys: dict[str, str]
    """The actual key for each of the scenario's key variables."""
    description: list[str]
    """Sentences that describe the cluster to the user."""
    needs_cleanup: bool
    """True if the cluster outlives the scenario, so that changes must be undone."""


@contextmanager
def temporary_fixture(
    scenario: Scenario, timing: Timing, *, timeout_s: float
) -> Iterator[ClusterFixture]:
    """Start a cluster for a scenario and remove it on exit. Raise the same errors as `kvctl up`."""
    config = scenario.cluster.to_config()
    if timing == "fast":
        config = msgspec.structs.replace(config, timing=fast_timing(config.timing))
    with Cluster(config=config, timeout_s=timeout_s) as cluster, temporary_home(str(cluster.home)):
        sentences = [
            f"Running on a temporary cluster: {_describe_cluster(cluster.config)}.",
            "To watch it from another terminal: "
            f"{HOME_VARIABLE}={shell_quote(str(cluster.home))} kvctl dashboard",
        ]
        yield ClusterFixture(
            cluster.name, {key: key for key in scenario.keys}, sentences, needs_cleanup=False
        )


@contextmanager
def engine_cluster(scenario: Scenario, engine: str, *, timeout_s: float) -> Iterator[Execute]:
    """Start a temporary cluster of another engine, and yield a function that runs commands on it.

    The cluster has the scenario's node count and replication factor.
    """
    spec = scenario.cluster
    size: dict[str, Any] = (
        {"dc": spec.dc} if spec.dc else {"nodes": spec.nodes, "replicas": spec.replicas}
    )
    with Cluster(engine=engine, timeout_s=timeout_s, **size) as cluster:

        def execute(arguments: Sequence[str], stdin: bytes, limit_s: float | None) -> CommandResult:
            with temporary_home(str(cluster.home)):
                return run_on_cluster(cluster.name, arguments, stdin, limit_s)

        yield execute


def existing_fixture(scenario: Scenario, name: str) -> ClusterFixture:
    """Return a fixture for a cluster that is already running.

    Raise `ClusterNotFoundError` if the cluster does not exist, `ClusterUnreachableError` if its
    nodes run another release, or `ContradictionError` if the scenario needs more nodes, different
    quorum settings or a fresh cluster.
    """
    directory, config = open_cluster(name)
    _check_compatible(scenario, config)
    BuiltinEngine(EngineOptions(name)).reject_other_releases()
    suffix = secrets.token_hex(3)
    return ClusterFixture(
        directory.name,
        {key: f"{key}-{suffix}" for key in scenario.keys},
        [f"Running on cluster {directory.name!r}: {_describe_cluster(config)}."],
        needs_cleanup=True,
    )


def fast_timing(timing: TimingConfig) -> TimingConfig:
    """Return `timing` with shorter background intervals. Request timeouts are unchanged."""
    return msgspec.structs.replace(
        timing,
        gossip_interval_ms=max(1, timing.gossip_interval_ms // FAST_FACTOR),
        suspect_after_ms=timing.suspect_after_ms // FAST_FACTOR,
        link_dead_after_ms=timing.link_dead_after_ms // FAST_FACTOR,
        handoff_interval_ms=max(1, timing.handoff_interval_ms // FAST_FACTOR),
    )


def reject_own_cluster_only(scenario: Scenario) -> None:
    """Raise `ContradictionError` if the scenario can run on no existing cluster."""
    if scenario.own_cluster_only:
        raise ContradictionError(
            f"scenario {scenario.name!r} cannot run on an existing cluster: "
            "it destroys data or needs a fresh cluster",
            hint=_OMIT_CLUSTER_HINT,
        )


def _check_compatible(scenario: Scenario, config: ClusterConfig) -> None:
    reject_own_cluster_only(scenario)
    spec, quorum, hint = scenario.cluster, config.quorum, _OMIT_CLUSTER_HINT
    if len(config.nodes) < spec.nodes:
        raise ContradictionError(
            f"scenario {scenario.name!r} needs {spec.nodes} nodes, "
            f"but cluster {config.name!r} has {len(config.nodes)}",
            hint=hint,
        )
    for setting, required, actual in (
        ("n", spec.replicas, quorum.n),
        ("r", spec.r, quorum.r),
        ("w", spec.w, quorum.w),
        ("mode", spec.mode, quorum.mode),
    ):
        if required != actual:
            raise ContradictionError(
                f"scenario {scenario.name!r} needs {setting}={required}, "
                f"but cluster {config.name!r} has {setting}={actual}",
                hint=hint
                if setting == "n"
                else Advice(hint + ", or run {}", ("config", "set", f"{setting}={required}")),
            )
    for key in (*spec.linearizable, *scenario.keys):
        is_required = key.startswith(tuple(spec.linearizable))
        if is_required != key.startswith(config.linearizable):
            raise ContradictionError(
                f"scenario {scenario.name!r} needs keys that start with {key!r} to be "
                f"{'linearizable' if is_required else 'plain keys'}, but in cluster "
                f"{config.name!r} they are {'not' if is_required else 'linearizable'}",
                hint=hint,
            )


def _describe_cluster(config: ClusterConfig) -> str:
    names = [spec.name for spec in config.nodes]
    nodes = f"{len(names)} nodes ({names[0]} to {names[-1]})" if names[1:] else "1 node"
    return f"{nodes}, {describe_configured_sizes(config)}, {config.quorum.mode} quorum"


def temporary_home(path: str) -> AbstractContextManager[None]:
    """Set `KVCTL_HOME` to `path` for the duration of a `with` block."""
    return temporary_env(HOME_VARIABLE, path)
