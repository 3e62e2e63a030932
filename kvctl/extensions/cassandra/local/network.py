"""Starting a cluster's proxy, and injecting, listing and healing its network faults."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress

from msgspec.structs import replace

from kvctl.engine.faults import (
    FaultOptions,
    Healed,
    Injected,
    new_fault,
    require_supported,
    unknown_fault_error,
)
from kvctl.engine.link_selectors import LinkSelector
from kvctl.engine.node_selectors import node_groups
from kvctl.errors import (
    ClusterNotFoundError,
    ClusterUnreachableError,
    NodeStartError,
    WaitTimeoutError,
)
from kvctl.extensions.cassandra.local.cluster_directory import (
    HOST,
    LocalCluster,
    read_document,
    write_document,
)
from kvctl.extensions.cassandra.local.node_log import is_serving, last_lines, peer_verdicts
from kvctl.extensions.cassandra.local.processes import (
    PROXY,
    Launch,
    active_nodes,
    python_command,
    reject_elsewhere,
    spawn,
    with_role,
)
from kvctl.extensions.cassandra.local.proxy import NetworkPlan, ProxyStatus
from kvctl.processes.discovery import ProcessIdentity, ProcessState, kill_processes, process_state
from kvctl.processes.polling import poll
from kvctl.processes.ports import check_port
from kvctl_node import VERSION
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.link_fault import CLIENT, FAULTS_MAX, Link, LinkFault
from kvctl_node.runtime.faults.shared_counts import SharedCounts

_APPLY_TIMEOUT_S = 60.0
_LINK_TIMEOUT_S = 20.0
"""The longest that `heal` and `resume` wait for the nodes to mark each other up."""
_LINK_POLL_INTERVAL_S = 0.1
_SUPPORTED_OPTIONS = ("drop", "delay_ms", "jitter_ms", "reset", "for_s")
"""The fields of `FaultOptions` that the proxy implements."""
_COUNTED_OPTIONS = (*_SUPPORTED_OPTIONS, "first", "loss")
"""The same for `--first` on client links, where the proxy can tell the statements apart."""


def _is_counted(links: Collection[Link], options: FaultOptions) -> bool:
    return bool(options.first) and all(CLIENT in link for link in links)


def check_effect(links: Collection[Link], options: FaultOptions) -> None:
    """Raise `UnsupportedError` if the proxy cannot apply this effect to these links."""
    require_supported(
        options,
        _COUNTED_OPTIONS if _is_counted(links, options) else _SUPPORTED_OPTIONS,
        "the Cassandra engine",
        hint="use --drop or --delay; client links also support --reset and --first",
    )


class ProxiedNetwork:
    """The network of one cluster. Changes hold the fault lock, and are active on return.

    Faults are stored on disk, so they also apply to a proxy that starts later.
    """

    def __init__(self, cluster: LocalCluster) -> None:
        self._cluster = cluster
        self._directory = cluster.directory
        self._counts = SharedCounts(cluster.directory.path)
        self._log = cluster.directory.path / "proxy.log"

    def connect_nodes(self, launch: Launch | None = None) -> None:
        """Add a proxy route for each node, and start the proxy if it is not running.

        A proxy of another kvctl release is replaced. Raises `NodeStartError` on failure.
        """
        config = self._cluster.config
        if self._runs_other_release():
            kill_processes(with_role(self._directory, PROXY))
        with self._edit() as plan:
            plan.listen_host = self._cluster.state.listen_host
            plan.ports = {spec.name: spec.peer_port for spec in config.nodes}
            plan.cql_ports = {spec.name: spec.client_port for spec in config.nodes}
            plan.faults = [self._with_new_nodes(plan, fault) for fault in plan.faults]
        if not with_role(self._directory, PROXY):
            for spec in config.nodes:
                check_port(HOST, spec.peer_port, f"internode port of {spec.name}")
            self._directory.proxy_status_path.unlink(missing_ok=True)
            start = spawn if launch is None else launch.spawn
            proxy = start(python_command(self._directory, PROXY, "proxy"), self._log)
            self._wait_until_applied(proxy, plan.revision)

    def relayed_nodes(self) -> list[str]:
        """Return the nodes whose CQL port the proxy listened on when it last reported."""
        return self._status().relayed

    def _runs_other_release(self) -> bool:
        """Return whether a proxy is running, and another kvctl release started it."""
        status = read_document(self._directory.proxy_status_path, ProxyStatus)
        is_other = status is not None and status.version != VERSION
        return is_other and bool(with_role(self._directory, PROXY))

    def _reject_other_release(self) -> None:
        """Raise `ClusterUnreachableError` if the proxy might not understand a change of faults."""
        if self._runs_other_release():
            raise ClusterUnreachableError(
                "the network proxy still runs another kvctl release; nothing was changed",
                hint=Advice(
                    "run {} to switch to {version}, then try again",
                    ("restart", "--all"),
                    version=VERSION,
                ),
            )

    def inject(self, selector: LinkSelector, options: FaultOptions) -> Injected:
        """Cut, delay or reset the selected links. Raises `InvalidRequestError`."""
        config = self._cluster.config
        links = selector.resolve(config.names, node_groups(config))
        check_effect(links, options)
        self._reject_other_release()
        with self._edit() as plan:
            if len(plan.faults) >= FAULTS_MAX:
                raise InvalidRequestError(
                    f"too many active faults: the limit is {FAULTS_MAX}",
                    hint=Advice("run {} to remove them", ("heal",)),
                )
            plan.faults_made += 1
            fault = new_fault(options, f"f{plan.faults_made}", selector.kind, links)
            if _is_counted(links, options):
                self._counts.start(fault, plan.faults)
            plan.faults.append(fault)
            plan.selectors[fault.id] = selector
        return Injected(fault, tuple(filter(fault.touches, config.names)), (), self._undo)

    def _undo(self, fault_id: str) -> None:
        """Heal a fault. Do nothing if it was already healed or its cluster has been deleted."""
        with suppress(ClusterNotFoundError, InvalidRequestError):
            self.heal(fault_id)

    def faults(self) -> tuple[LinkFault, ...]:
        """Return the active faults, oldest first. Hits count TCP reads rather than messages."""
        hits = self._status().hits
        active = self._plan().active_faults()
        return self._counts.with_hits(
            replace(fault, hits=hits.get(fault.id, 0)) for fault in active
        )

    def heal(self, fault_id: str = "") -> Healed:
        """Remove one fault, or all faults, and wait for their links.

        Raises `InvalidRequestError` for an unknown ID.
        """
        self._reject_other_release()
        with self._edit() as plan:
            active = self.faults()
            if fault_id and fault_id not in plan.selectors:
                raise unknown_fault_error(fault_id, (fault.id for fault in active))
            healed = [key for key in plan.selectors if fault_id in ("", key)]
            plan.faults = [fault for fault in plan.faults if fault.id not in healed]
            for key in healed:
                del plan.selectors[key]
        removed = [fault for fault in active if fault.id in healed]
        self.wait_for_links({end for fault in removed for link in fault.node_links for end in link})
        return Healed(removed, ())

    def wait_for_links(self, nodes: Collection[str]) -> None:
        """Wait until `nodes` and their running peers see each other as up, and warn on timeout."""
        if not nodes:
            return
        for _ in poll(_LINK_TIMEOUT_S, every_s=_LINK_POLL_INTERVAL_S):
            if (missing := self.unusable_link(nodes)) is None:
                return
        self._cluster.caller.warn(f"stopped waiting after {_LINK_TIMEOUT_S:g}s: {missing}")

    def unusable_link(self, nodes: Collection[str]) -> str | None:
        """Describe a link of `nodes` on which a running peer is marked down, or return None.

        Links that a fault cuts are ignored.
        """
        cluster = self._cluster
        running = set(active_nodes(cluster.directory)) & set(cluster.config.names)
        serving = sorted(name for name in running if is_serving(cluster, name))
        cut = {link for fault in self.faults() if fault.cuts for link in fault.links}
        for observer in serving:
            for peer, is_up in peer_verdicts(cluster, observer).items():
                is_relevant = peer in serving and (observer in nodes or peer in nodes)
                is_cut = (observer, peer) in cut or (peer, observer) in cut
                if is_relevant and not is_up and not is_cut:
                    return f"{observer} does not see {peer} as up"
        return None

    def reset(self) -> None:
        """Remove all faults, and leave no delayed data in the proxy."""
        with self._edit() as plan:
            plan.faults, plan.selectors = [], {}
            plan.cluster_resets += 1

    def _with_new_nodes(self, plan: NetworkPlan, fault: LinkFault) -> LinkFault:
        """Extend a fault to any new nodes that match its selector."""
        config = self._cluster.config
        names = {*config.names, *(name for link in fault.links for name in link)} - {CLIENT}
        with suppress(InvalidRequestError):  # one side has no nodes left
            links = plan.selectors[fault.id].resolve(sorted(names), node_groups(config))
            return replace(fault, links=tuple(sorted({*fault.links, *links})))
        return fault

    def _plan(self) -> NetworkPlan:
        return read_document(self._directory.network_path, NetworkPlan) or NetworkPlan()

    def _status(self) -> ProxyStatus:
        return read_document(self._directory.proxy_status_path, ProxyStatus) or ProxyStatus()

    @contextmanager
    def _edit(self) -> Iterator[NetworkPlan]:
        """Yield the plan to modify, then save it and wait for a running proxy to apply it."""
        with self._cluster.caller.lock(self._directory.faults_lock_path):
            reject_elsewhere(self._directory)
            plan = self._plan()
            plan.revision += 1
            plan.faults = plan.active_faults()
            yield plan
            write_document(self._directory.network_path, plan)
            for proxy in with_role(self._directory, PROXY):
                self._wait_until_applied(proxy, plan.revision)

    def _wait_until_applied(self, proxy: ProcessIdentity, revision: int) -> None:
        for _ in poll(_APPLY_TIMEOUT_S, every_s=0.02):
            if self._status().revision >= revision:
                return
            if process_state(proxy) is ProcessState.GONE:
                raise NodeStartError(
                    f"the network proxy exited: {''.join(last_lines(self._log, 1))}",
                    hint=Advice("see {log}, then run {} to start it again", ("up",), log=self._log),
                )
        raise WaitTimeoutError(
            f"the network proxy (process {proxy.pid}) is not responding",
            hint=Advice("run {}, then {}", ("down",), ("up",)),
        )
