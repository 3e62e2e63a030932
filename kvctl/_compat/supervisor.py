"""The `Cluster().supervisor` interface of releases before 0.3.0, kept for compatibility.

It offers the methods of `Cluster` and `Home`, but takes the cluster name first and nodes as a list:
`supervisor.kill("local", ["n1"])` is equivalent to `cluster.kill("n1")`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from kvctl.api import Cluster
from kvctl.cluster.home import Home
from kvctl.cluster.processes.foreground import run_in_foreground
from kvctl.engine.caller import Caller
from kvctl.engine.config_diff import setting_values
from kvctl.engine.up_options import UpOptions
from kvctl.paths import cluster_directory, home_directory
from kvctl.processes.foreground_marker import wait_for_removal

_NODE_METHODS = ("start", "stop", "restart", "kill", "pause", "resume", "wipe")


class SettingChange(NamedTuple):
    """The old and new value of a setting that takes effect when each node restarts."""

    name: str
    before: object
    after: object

    @property
    def is_live(self) -> bool:
        """Whether the change takes effect immediately, as autoscaler settings do."""
        return self.name.startswith("autoscale.")


class Supervisor:
    """A manager for all clusters in one home directory."""

    def __init__(
        self,
        home: Path | None = None,
        open_cluster: Callable[[str], Any] | None = None,
        *,
        notify: Callable[[str], None] | None = None,
        lock_wait_s: float = 30.0,
        command: str = "",
    ) -> None:
        """Manage the clusters in `home` (default: as for `kvctl.connect`).

        `open_cluster` returns the cluster with a given name. If another command holds a cluster's
        lock, `notify` receives a message and the call waits for up to `lock_wait_s` seconds.
        `command` is the name that other waiting commands see.
        """
        self.home = home_directory() if home is None else home.absolute()
        caller = Caller(notify=notify or Caller().notify, lock_wait_s=lock_wait_s, command=command)
        self.open_cluster = open_cluster or (
            lambda name: Cluster(name=name, home=self.home, caller=caller)
        )

    def __getattr__(self, name: str) -> Any:
        """Return a function that forwards to the `Cluster` attribute `name` of a given cluster."""
        if name.startswith("_"):
            raise AttributeError(name)

        def call(cluster_name: str, *args: Any, **options: Any) -> Any:
            cluster = self.open_cluster(cluster_name)
            if name in (*_NODE_METHODS, "up"):
                cluster.timeout_s = options.pop("timeout_s", 30.0)
            if name in _NODE_METHODS:
                args = tuple(options.pop("nodes", *args or [()]))
            attribute = getattr(cluster, name)
            return attribute(*args, **options) if callable(attribute) else attribute

        return call

    def run_in_foreground(
        self, name: str, options: Any, *, ready: Callable[[Any], None], timeout_s: float = 30.0
    ) -> None:
        """Run a cluster until the process is interrupted, as `kvctl up --fg` does."""
        options = replace(options or UpOptions(), foreground=True)
        run_in_foreground(
            up=lambda: ready(self.up(name, options, timeout_s=timeout_s)),
            wait=lambda: wait_for_removal(cluster_directory(name, self.home)),
            is_up=lambda: bool(self.running_pids(name)),
            down=lambda: self.down(name),
        )

    def set_at_start(self, name: str, wanted: Mapping[str, str]) -> tuple[SettingChange, ...]:
        """Call `Cluster.change_settings`, and return the changes with their previous values."""
        cluster = self.open_cluster(name)
        before = setting_values(cluster.config)
        changed = cluster.change_settings(wanted).at_start or {}
        return tuple(
            SettingChange(setting, before[setting], after) for setting, after in changed.items()
        )

    def list_clusters(self) -> Any:
        """Return the result of `Home.clusters`."""
        return Home(self.home).clusters()

    def doctor(self, *, fix: bool = False) -> Any:
        """Return the result of `Home.doctor`."""
        return Home(self.home).doctor(fix=fix)
