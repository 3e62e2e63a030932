"""The autoscaler's two processes: a worker that adds and removes nodes, and its watcher.

    watcher ──starts and restarts──▶ worker: samples every 5 s, decides, changes membership
       ▲                               │
       └───────────restarts────────────┘   if the watcher was killed

Both exit when autoscaling is disabled. `kvctl down` stops them, and `kvctl up` starts them again.

The worker saves its state in `autoscale.json`, for `kvctl autoscale status` and for the next
worker. The state lists the nodes that the autoscaler added, because it may remove only those. A
node logs each scaling decision, including blocked ones, as an event.
"""

import os
import subprocess
import sys
import time
from collections.abc import Sequence
from typing import Final

import msgspec

from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.membership.manager import NotStartedError
from kvctl.cluster.membership.propose import INDETERMINATE_ERRORS
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.processes.spawn import start_autoscaling
from kvctl.cluster.state.autoscale import read_state, write_state
from kvctl.engine.base import STATUS_TIMEOUT_S
from kvctl.engine.change_request import bootstrap_request, decommission_request
from kvctl.engine.node_selectors import nodes_by_dc
from kvctl.extensions.autoscaler.policy import (
    OUT,
    STAY,
    AutoscalePolicy,
    Blocker,
    Decision,
    NodeLoad,
    Sample,
    cluster_load,
)
from kvctl.extensions.autoscaler.sampler import Sampler
from kvctl.processes.discovery import DEFERRED_MODULE
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import StoreError
from kvctl_node.protocol.admin_messages import AUTOSCALED, CHANGES, AutoscaleNote

SAMPLE_INTERVAL_S: Final = 5.0
SAMPLE_INTERVAL_S_MIN: Final = 0.5
"""The shortest interval at any `autoscale.speedup`, because sampling puts load on the nodes."""
RESTART_DELAY_S: Final = 1.0


def run_autoscaler(role: str, cluster: BuiltinEngine) -> None:
    """Run as the `watcher` or the `worker`, according to `role`, until autoscaling is disabled."""
    if role == "worker":
        Worker(cluster).run()
    else:
        supervise_worker(cluster)


def is_enabled(cluster: BuiltinEngine) -> bool:
    """Return True if autoscaling is enabled, even if no node is running at the moment."""
    try:
        return cluster.config.autoscale.enabled
    except StoreError:
        return False


def supervise_worker(cluster: BuiltinEngine) -> None:
    """Run the worker process, and restart it whenever it exits."""
    arguments = sys.argv[1:]
    arguments[arguments.index("watcher")] = "worker"
    while is_enabled(cluster):
        command = [sys.executable, "-P", "-m", DEFERRED_MODULE, *arguments]
        subprocess.run(command, check=False, cwd="/")
        time.sleep(RESTART_DELAY_S)


def busiest_dc(config: ClusterConfig, loads: Sequence[NodeLoad]) -> str:
    """Return the data center with the highest load, or "" if the cluster has no data centers."""
    dcs = nodes_by_dc(config)

    def load(dc: str) -> float:
        dc_loads = tuple(node for node in loads if node.name in dcs[dc])
        return cluster_load(config.autoscale, dc_loads) if dc_loads else 0.0

    return max(dcs, key=load, default="")


class Worker:
    """The loop that samples the load and applies the policy's decisions."""

    def __init__(self, cluster: BuiltinEngine) -> None:
        self._cluster = cluster
        self._directory = cluster.directory
        self._state = read_state(self._directory)
        self._settings = self._cluster.config.autoscale
        self._sampler = Sampler(self._settings)
        self._policy = AutoscalePolicy(self._settings)
        self._reported_reasons: tuple[str, ...] = ()
        """The reasons last reported for a blocked change, used to suppress duplicate events."""

    def run(self) -> None:
        """Sample the load until autoscaling is disabled or the watcher dies."""
        watcher = os.getppid()
        if self._directory.load().members_changed:
            self._cluster.members().resume()  # the previous worker may have been killed
        while is_enabled(self._cluster):
            if os.getppid() != watcher:
                start_autoscaling(self._directory)
                return
            started_s = time.monotonic()
            self._evaluate()
            interval_s = max(SAMPLE_INTERVAL_S / self._settings.speedup, SAMPLE_INTERVAL_S_MIN)
            time.sleep(max(0.0, started_s + interval_s - time.monotonic()))

    def _evaluate(self) -> None:
        config = self._directory.load()
        if config.autoscale != self._settings:
            self._settings, self._policy = config.autoscale, AutoscalePolicy(config.autoscale)
            self._sampler = Sampler(config.autoscale)
        # Drop nodes that have left, because their names can be reused. The command that removes a
        # node also updates this list, so reload it.
        added = read_state(self._directory).added
        self._set_added([name for name in added if name in config.names])
        status = self._cluster.status(timeout_s=STATUS_TIMEOUT_S)
        with AdminClient(self._directory, config) as nodes:
            changes = nodes.broadcast(CHANGES)
            sample = self._sampler.take(status, changes, self._state.added, time.monotonic())
            if not sample.nodes:
                return
            decision = self._policy.decide(sample)
            self._report(nodes, decision, len(sample.nodes))
        self._save_decision(decision)
        if decision.action != STAY and not self._settings.dry_run:
            self._apply(decision, sample)

    def _apply(self, decision: Decision, sample: Sample) -> None:
        """Start a membership change without waiting for it; later samples track its progress."""
        members, added_before = self._cluster.members(), self._state.added
        if decision.action == OUT:
            change = bootstrap_request(members.config, dc=busiest_dc(members.config, sample.nodes))
            # Record the node first, because a node missing from this list would never be removed.
            self._set_added((*self._state.added, change.joining[0].name))
        else:
            change = decommission_request(members.config, [sample.removable])
        self._save_decision(decision)
        try:
            members.begin(change)
        except StoreError as error:
            if isinstance(error, NotStartedError) or not isinstance(error, INDETERMINATE_ERRORS):
                self._set_added(added_before)  # The name may now belong to a user's node.
            self._save_decision(
                decision._replace(
                    action=STAY,
                    blocked=(Blocker(error.message),),
                    next_step="retry after the cooldown",
                )
            )
            return
        members.detach(change)

    def _report(self, nodes: AdminClient, decision: Decision, node_count: int) -> None:
        """Ask a node to record the decision in its event log.

        A decision to change the cluster is always reported. A blocked decision is reported only if
        the reasons that block it have changed since the previous decision.
        """
        reasons = tuple(blocker.cause for blocker in decision.blocked)
        if decision.action == STAY and reasons == self._reported_reasons:
            return
        self._reported_reasons = reasons
        if decision.action == STAY and not reasons:
            return
        note = AutoscaleNote(
            action=decision.action,
            load=round(decision.load, 3),
            servers=node_count,
            why=decision.why,
            blocked=tuple(map(str, decision.blocked)),
            dry_run=self._settings.dry_run,
        )
        for name in nodes.names:
            if nodes.query({name: note}, AUTOSCALED):
                return

    def _set_added(self, names: Sequence[str]) -> None:
        self._state = msgspec.structs.replace(self._state, added=tuple(names))

    def _save_decision(self, decision: Decision) -> None:
        self._state = msgspec.structs.replace(
            self._state,
            at_ms=time.time_ns() // 1_000_000,
            load=round(decision.load, 3),
            why=decision.why,
            blocked=tuple(map(str, decision.blocked)),
            next_step=decision.next_step,
            is_held_by_cpu=decision.is_held_by_cpu,
        )
        write_state(self._directory, self._state)
