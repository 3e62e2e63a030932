"""The implementation of `kvctl.Cluster` for engines other than the built-in one."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from typing import Any, NoReturn, cast

from kvctl.client import Client
from kvctl.client.request_builder import as_bytes
from kvctl.cluster.argument_types import check_argument_types
from kvctl.cluster.config.up_options import UpOptions
from kvctl.cluster.faults.affected_nodes import AffectedNodes
from kvctl.cluster.faults.injection import FaultOptions, Healed, Injected
from kvctl.cluster.faults.link_options import parse_link_options
from kvctl.cluster.faults.link_selectors import LinkSelector
from kvctl.cluster.manager import ClusterManager
from kvctl.cluster.membership.change_request import MembershipChange
from kvctl.cluster.membership.manager import REBALANCE_TIMEOUT_S
from kvctl.cluster.monitoring.models import ClusterStatus, UpReport
from kvctl.cluster.node_selectors import select_nodes
from kvctl.cluster.processes.discovery import GRACE_S
from kvctl.engine.base import Engine
from kvctl.engine.registry import EngineOptions, no_async_client_error, open_engine, recorded_engine
from kvctl.schemas.cluster import DownDocument, PlaceDocument
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.link_fault import LinkFault

_REQUEST_TIMEOUT_S = 5.0


@check_argument_types()
class EngineManager(ClusterManager):
    """A `ClusterManager` that delegates to an `Engine`. See the base class for each method.

    The inherited methods that need the built-in engine raise `WrongEngineError`.
    """

    @contextmanager
    def _open(self) -> Iterator[Engine]:
        options = EngineOptions(self.name, self.timeout_s, self._caller, self.home)
        with closing(open_engine(options, self._engine)) as engine:
            yield engine

    @property
    def config(self) -> ClusterConfig:
        with self._open() as engine:
            return engine.config

    def environment(self) -> dict[str, str]:
        """Return the environment variables that `kvctl exec` sets."""
        with self._open() as engine:
            return dict(engine.environment())

    def client(self, **options: Any) -> Client:
        options.pop("remember", None)
        with self._open() as engine:
            client = cast("Client", engine.connect(**{"timeout_s": _REQUEST_TIMEOUT_S, **options}))
        self._clients = [*self.clients, client]
        return client

    def async_client(self, **options: Any) -> NoReturn:
        raise no_async_client_error(self._engine or recorded_engine(self.name, self.home))

    # ------------------------------------------------------------------ lifecycle

    def up(self, options: UpOptions | None = None, *, wait: bool = True) -> UpReport:
        effective = options or (UpOptions() if self.directory.exists() else self._options)
        with self._open() as engine:
            return engine.up(effective, wait=wait)

    def down(self, *, purge: bool = False, grace_s: float = GRACE_S) -> DownDocument:
        with self._open() as engine:
            return engine.down(purge=purge, grace_s=grace_s)

    def reset(self) -> None:
        if self._initial_quorum is not None and self._home is None:
            self.start_all()
        elif self.directory.exists():
            self.heal()
        self.up()
        with self._open() as engine:
            engine.delete_all()

    def start(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        with self._open() as engine:
            return engine.start(*nodes, wait=wait)

    def stop(
        self, *nodes: str, for_s: float | None = None, grace_s: float = GRACE_S
    ) -> AffectedNodes:
        with self._open() as engine:
            stopped = engine.stop(*nodes, for_s=for_s, grace_s=grace_s)
        return AffectedNodes(stopped, self._start_if_down)

    def restart(self, *nodes: str, wait: bool = True, rolling: bool = False) -> tuple[str, ...]:
        with self._open() as engine:
            return engine.restart(*nodes, wait=wait, rolling=rolling)

    def kill(self, *nodes: str, for_s: float | None = None) -> AffectedNodes:
        with self._open() as engine:
            return AffectedNodes(engine.kill(*nodes, for_s=for_s), self._start_if_down)

    def pause(self, *nodes: str, for_s: float | None = None) -> AffectedNodes:
        with self._open() as engine:
            return AffectedNodes(engine.pause(*nodes, for_s=for_s), self._resume_if_alive)

    def resume(self, *nodes: str) -> tuple[str, ...]:
        with self._open() as engine:
            return engine.resume(*nodes)

    def wipe(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        with self._open() as engine:
            return engine.wipe(*nodes, wait=wait)

    def _change_members(self, change: MembershipChange) -> None:
        with self._open() as engine:
            members = engine.members()
            plan = members.begin(change, timeout_s=self.timeout_s)
            for _ in members.follow(change, plan, timeout_s=REBALANCE_TIMEOUT_S):
                pass

    # ------------------------------------------------------------------ network faults

    def partition(self, *groups: str | Sequence[str], for_s: float | None = None) -> Injected:
        links = LinkSelector.parse("partition", groups)
        return self._inject(links, FaultOptions(drop=True, for_s=for_s))

    def isolate(
        self, *nodes: str, inward: bool = True, outward: bool = True, for_s: float | None = None
    ) -> Injected:
        links = LinkSelector.parse("isolate", [nodes], inward=inward, outward=outward)
        return self._inject(links, FaultOptions(drop=True, for_s=for_s))

    def link(self, *links: str, **options: Any) -> Injected:
        return self._inject(LinkSelector.parse("link", [links]), parse_link_options(options))

    def _inject(self, links: LinkSelector, options: FaultOptions) -> Injected:
        with self._open() as engine:
            return engine.inject_fault(links, options)

    def faults(self) -> tuple[LinkFault, ...]:
        with self._open() as engine:
            return engine.faults()

    def heal(self, fault_id: str = "") -> Healed:
        with self._open() as engine:
            return engine.heal(fault_id)

    # ------------------------------------------------------------------ monitoring

    def status(self, *, timeout_s: float = 1.0) -> ClusterStatus:
        with self._open() as engine:
            return engine.status(timeout_s=timeout_s)

    def where(self, key: str | bytes, *, without: str | Sequence[str] = ()) -> PlaceDocument:
        selectors = [without] if isinstance(without, str) else list(without)
        with self._open() as engine:
            unreachable = select_nodes(engine.config, selectors) if selectors else ()
            ring = engine.ring(timeout_s=_REQUEST_TIMEOUT_S)
            return ring.locate(as_bytes(key, "key"), unreachable)

    def wait(self, condition: str, *, timeout_s: float = 30.0) -> float:
        with self._open() as engine:
            return engine.wait(condition, timeout_s=timeout_s)

    def running_pids(self) -> dict[str, int]:
        return {node.id: node.pid for node in self.status().nodes if node.pid}
