"""The two processes of autoscaling: a worker that adds and removes servers, and its watcher.

    watcher ──starts, and starts again──▶ worker: a sample every 5 s, a decision, a change
       ▲                                    │
       └──────────starts again──────────────┘   if the watcher was killed

Both end when autoscaling is switched off, or with `kvctl down`; `kvctl up` starts them again.

The worker writes its state to `autoscale.json`, for `kvctl autoscale status` and for the next
worker. It lists the servers that autoscaling added, because only those may be removed. A node
records each decision and each refusal as an event.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Sequence
from typing import Final

import msgspec

from kvctl.autoscaler.policy import OUT, STAY, AutoscaleLaw, Decision, Sample, ServerLoad, load_of
from kvctl.autoscaler.sampler import Sampler
from kvctl.cluster.manager import ClusterManager
from kvctl.cluster.membership.change_request import joining, leaving
from kvctl.cluster.monitoring.admin_client import NodeCommands
from kvctl.cluster.node_selectors import nodes_by_center
from kvctl.cluster.processes.discovery import DEFERRED_MODULE
from kvctl.cluster.processes.spawn import start_autoscaling
from kvctl.cluster.state.autoscale import read_state, write_state
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import StoreError
from kvctl_node.protocol.admin_messages import AUTOSCALED, CHANGES, AutoscaleNote

SAMPLE_S: Final = 5.0
RESTART_S: Final = 1.0


def run_keeper(role: str, cluster: ClusterManager) -> None:
    """Run the watcher or the worker until autoscaling ends. `role`: `watcher` or `worker`."""
    if role == "worker":
        Worker(cluster).run()
    else:
        watch(cluster)


def is_wanted(cluster: ClusterManager) -> bool:
    """Whether autoscaling is on. That no node runs may be for a moment only."""
    try:
        return cluster.config.autoscale.enabled
    except StoreError:
        return False


def watch(cluster: ClusterManager) -> None:
    """Start the worker again whenever it ends."""
    arguments = sys.argv[1:]
    arguments[arguments.index("watcher")] = "worker"
    while is_wanted(cluster):
        command = [sys.executable, "-P", "-m", DEFERRED_MODULE, *arguments]
        subprocess.run(command, check=False, cwd="/")
        time.sleep(RESTART_S)


def busiest_center(config: ClusterConfig, servers: Sequence[ServerLoad]) -> str:
    """The data center with the highest load; "" if the cluster has no data centers."""
    centers = nodes_by_center(config)

    def load(center: str) -> float:
        there = tuple(one for one in servers if one.name in centers[center])
        return load_of(config.autoscale, there) if there else 0.0

    return max(centers, key=load, default="")


class Worker:
    """Takes samples, and carries out the decisions of the law."""

    def __init__(self, cluster: ClusterManager) -> None:
        self._cluster = cluster
        self._directory = cluster.directory
        self._sampler = Sampler()
        self._state = read_state(self._directory)
        self._settings = self._cluster.config.autoscale
        self._law = AutoscaleLaw(self._settings)
        self._told: tuple[str, ...] = ()
        """The reasons in the last event about a blocked change: one event for equal reasons."""

    def run(self) -> None:
        """Take samples until autoscaling ends."""
        watcher = os.getppid()
        if self._directory.load().members_changed:
            self._cluster.members.resume()  # the worker before was killed
        while is_wanted(self._cluster):
            if os.getppid() != watcher:
                start_autoscaling(self._directory)
                return
            began_s = time.monotonic()
            self._look()
            time.sleep(max(0.0, began_s + SAMPLE_S - time.monotonic()))

    def _look(self) -> None:
        config = self._directory.load()
        if config.autoscale != self._settings:
            self._settings, self._law = config.autoscale, AutoscaleLaw(config.autoscale)
        # Who is gone is forgotten, also by the command that removed it: the name may be used again.
        added = read_state(self._directory).added
        self._remember_added([name for name in added if name in config.names])
        status = self._cluster.status()
        with NodeCommands(self._directory, config) as nodes:
            changes = nodes.told(CHANGES)
            sample = self._sampler.take(status, changes, self._state.added, time.monotonic())
            if not sample.servers:
                return
            decision = self._law.decide(sample)
            self._tell(nodes, decision, len(sample.servers))
        self._keep(decision)
        if decision.action != STAY and not self._settings.dry_run:
            self._carry_out(decision, sample)

    def _carry_out(self, decision: Decision, sample: Sample) -> None:
        """Begin a change. Later samples show its progress."""
        members = self._cluster.members
        if decision.action == OUT:
            wanted = joining(members.config, dc=busiest_center(members.config, sample.servers))
            # Before the change: a server missing from this list would never be removed.
            self._remember_added((*self._state.added, wanted.joining[0].name))
        else:
            wanted = leaving(members.config, [sample.removable])
        self._keep(decision)
        try:
            members.begin(wanted)
        except StoreError as error:
            self._keep(decision._replace(action=STAY, blocked=(error.message,)))
            return
        members.leave_going(wanted)

    def _tell(self, nodes: NodeCommands, decision: Decision, servers: int) -> None:
        """Have a node record a change, or a blocked one if the reasons are new."""
        # Figures that change with every sample are in parentheses, and do not make a reason new.
        reasons = tuple(one.partition(" (")[0] for one in decision.blocked)
        if decision.action == STAY and reasons == self._told:
            return
        self._told = reasons
        if decision.action == STAY and not reasons:
            return
        note = AutoscaleNote(
            action=decision.action,
            load=round(decision.load, 3),
            servers=servers,
            why=decision.why,
            blocked=decision.blocked,
            dry_run=self._settings.dry_run,
        )
        for name in nodes.names:
            if nodes.ask({name: note}, AUTOSCALED):
                return

    def _remember_added(self, names: Sequence[str]) -> None:
        self._state = msgspec.structs.replace(self._state, added=tuple(names))

    def _keep(self, decision: Decision) -> None:
        self._state = msgspec.structs.replace(
            self._state,
            at_ms=time.time_ns() // 1_000_000,
            load=round(decision.load, 3),
            why=decision.why,
            blocked=decision.blocked,
        )
        write_state(self._directory, self._state)
