"""`Cluster().supervisor`, as releases before 0.3.0 had it: programs may still use it.

It has the methods of `Cluster` and `Home`, with the name of the cluster first and nodes as a list:
`supervisor.kill("local", ["n1"])` is `cluster.kill("n1")`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from kvctl.cluster.config.diff import setting_values
from kvctl.cluster.home import Home
from kvctl.cluster.manager import ClusterManager
from kvctl.cluster.processes.foreground import run_in_foreground
from kvctl.cluster.state.lock import Caller
from kvctl.paths import home_directory

_ON_NODES = ("start", "stop", "restart", "kill", "pause", "resume", "wipe")


class SettingChange(NamedTuple):
    """A setting as it was, and as it is from each node's next start on."""

    name: str
    before: object
    after: object

    @property
    def is_live(self) -> bool:
        """Whether it is in use at once: no node reads what concerns autoscaling."""
        return self.name.startswith("autoscale.")


class Supervisor:
    """The clusters of one home directory."""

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
            lambda name: ClusterManager(name=name, home=self.home, caller=caller)
        )

    def __getattr__(self, name: str) -> Any:
        """What a cluster has of this name: a method, or its `members` or `network`."""
        if name.startswith("_"):
            raise AttributeError(name)

        def call(cluster_name: str, *given: Any, **options: Any) -> Any:
            cluster = self.open_cluster(cluster_name)
            if name in (*_ON_NODES, "up"):
                cluster.timeout_s = options.pop("timeout_s", 30.0)
            if name in _ON_NODES:
                given = tuple(options.pop("nodes", *given or [()]))
            found = getattr(cluster, name)
            return found(*given, **options) if callable(found) else found

        return call

    def run_in_foreground(
        self, name: str, options: Any, *, ready: Callable[[Any], None], timeout_s: float = 30.0
    ) -> None:
        """What `kvctl up --fg` does."""
        run_in_foreground(
            up=lambda: ready(self.up(name, options, timeout_s=timeout_s)),
            is_up=lambda: bool(self.running_pids(name)),
            down=lambda: self.down(name),
        )

    def set_at_start(self, name: str, wanted: Mapping[str, str]) -> tuple[SettingChange, ...]:
        """`Cluster.change_settings`, told by what was before."""
        cluster = self.open_cluster(name)
        before = setting_values(cluster.config)
        changed = cluster.change_settings(wanted).at_start or {}
        return tuple(SettingChange(one, before[one], after) for one, after in changed.items())

    def list_clusters(self) -> Any:
        """`Home.clusters`."""
        return Home(self.home).clusters()

    def doctor(self, *, fix: bool = False) -> Any:
        """`Home.doctor`."""
        return Home(self.home).doctor(fix=fix)
