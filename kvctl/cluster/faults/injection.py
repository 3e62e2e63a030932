"""Injecting, listing and healing network, clock and disk faults in a cluster.

A fault is sent to every node that it affects. The nodes apply it, persist it, and remove
it when it expires (`kvctl_node.protocol.link_fault`). kvctl only assigns the IDs, so faults do not
depend on a running kvctl process.

If a node does not respond because it is down, paused or hung, the fault is written to its
`faults.json`, which the node reads when it starts or resumes. Healing works the same way. `heal`
therefore removes every fault, regardless of who injected it, and does not depend on the registry.

The list of active faults comes from the nodes, or from the file of a node that does not respond.
The registry records only the IDs used so far and each fault's original selectors. `@b` also matches
nodes that join data center b later, and they receive the fault before they start.

The cluster's history has each fault's start and end (`kvctl.cluster.history`), even if none of its
nodes was running at the time.

The public methods of `Network` list hidden faults only in redacted form.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from msgspec.structs import replace

from kvctl.cluster.faults.clock_recovery import wait_for_clocks
from kvctl.cluster.faults.fault_files import (
    heal_in_file,
    merge_unexpired,
    node_directories,
    read_faults,
    stored_faults,
    write_faults,
)
from kvctl.cluster.faults.gateway_faults import GatewayFaults
from kvctl.cluster.faults.link_recovery import disconnected_nodes, recovering_links, wait_for_links
from kvctl.cluster.history.recorder import History, now_ms
from kvctl.cluster.monitoring.admin_client import RESPONSE_TIMEOUT_S, AdminClient
from kvctl.cluster.monitoring.status import locate_processes
from kvctl.cluster.processes.elsewhere import nodes_elsewhere
from kvctl.cluster.processes.version_skew import reject_other_releases
from kvctl.cluster.state.process_registry import ClusterRun, Registry
from kvctl.engine.caller import Caller
from kvctl.engine.faults import FaultOptions, Healed, Injected, new_fault, unknown_fault_error
from kvctl.engine.link_selectors import LinkSelector
from kvctl.engine.node_selectors import node_groups
from kvctl.errors import ClusterNotFoundError, WaitTimeoutError
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import running_nodes
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.config.node_layout import FAULTS_FILE
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.protocol.admin_messages import (
    FAULT_LIFT,
    FAULT_SET,
    FAULTS,
    AdminCommand,
    LiftRequest,
    NoArguments,
)
from kvctl_node.protocol.host_fault import MACHINE_FAULT, MachineFault
from kvctl_node.protocol.link_fault import (
    CLIENT,
    Link,
    LinkFault,
    commit_delay_s,
    merge_fault_reports,
    parse_fault_number,
)
from kvctl_node.runtime.faults.shared_counts import SharedCounts

_CLOCK_ROUNDS_MIN = 10
"""The gossip rounds that `heal` waits for the cluster time. Large clusters get one per node."""
_LINK_TIMEOUT_S = 5.0
"""The longest that `heal` and `resume` wait for the links."""


class Network:
    """The injected faults of one cluster. Each method has taken effect when it returns.

    Changes hold the fault lock instead of the cluster lock, so `partition` and `heal` work while
    another command is waiting for nodes to join or to reach each other. No node needs to be
    running. Methods raise `ClusterNotFoundError` if the cluster does not exist, and changes raise
    `ClusterUnreachableError` while a node runs another release.
    """

    def __init__(self, directory: ClusterDirectory, caller: Caller = Caller()) -> None:  # noqa: B008
        self._directory = directory
        self._caller = caller
        self._registry = Registry(directory.home)
        self._history = History(directory, caller.warn)
        self._gateways = GatewayFaults(directory)
        self._counts = SharedCounts(directory.path)

    def partition(self, groups: Sequence[Sequence[str]], *, for_s: float | None = None) -> Injected:
        """Cut all links between groups of nodes.

        `["n1", "n2,n3"]` means two groups, as on the command line, and nodes in no group keep all
        their links. A single group is cut off from all other nodes. Raises `InvalidRequestError`.
        """
        selector = LinkSelector.parse("partition", groups)
        return self.inject(selector, FaultOptions(drop=True, for_s=for_s))

    def isolate(
        self,
        nodes: Sequence[str],
        *,
        inward: bool = True,
        outward: bool = True,
        for_s: float | None = None,
    ) -> Injected:
        """Cut all links to (`inward`) and from (`outward`) nodes. Raises `InvalidRequestError`."""
        selector = LinkSelector.parse("isolate", [nodes], inward=inward, outward=outward)
        return self.inject(selector, FaultOptions(drop=True, for_s=for_s))

    def link(self, links: Sequence[str], options: FaultOptions) -> Injected:
        """Drop, delay or duplicate messages on links like `n1>n2`. Raises `InvalidRequestError`."""
        return self.inject(LinkSelector.parse("link", [links]), options)

    def extend_faults(self, joining: Sequence[str]) -> None:
        """Extend the active faults to the joining nodes that their selectors match.

        The nodes must be in the configuration, but not running yet.
        """
        if not self._run.faults:
            return
        with self._lock() as config:
            for fault in self._active_faults(config):
                if additions := self._parts_for(joining, config, fault):
                    [extended] = merge_fault_reports([fault, *additions])
                    self._distribute(config, replace(extended, hits=0))

    def _parts_for(
        self, joining: Sequence[str], config: ClusterConfig, fault: LinkFault
    ) -> list[LinkFault]:
        """Return a fault's part for each joining node that its recorded selector matches."""
        selector = self._run.faults.get(fault.id, LinkSelector(fault.kind))
        departed = {name for link in fault.links for name in link} - {*config.names, CLIENT}
        names, dcs = (*config.names, *departed), node_groups(config)
        try:
            current = replace(
                fault, links=selector.resolve(names, dcs), nodes=selector.resolve_hosts(names, dcs)
            )
        except InvalidRequestError:
            return []  # one side has no nodes left
        return [current.at(name) for name in joining if current.touches(name)]

    def faults(self) -> tuple[LinkFault, ...]:
        """Return the active faults, oldest first, with links and hits merged over all nodes.

        Hidden faults are redacted. This method takes no lock.
        """
        return tuple(fault.redacted() for fault in self._active_faults(self._directory.load()))

    def persisted_faults(self, *nodes: str) -> tuple[LinkFault, ...]:
        """Return the active faults from the files of nodes (default: all), without querying them.

        Hidden faults are redacted, and the hit counts may be stale.
        """
        return tuple(fault.redacted() for fault in self._stored_faults(*nodes))

    def _stored_faults(self, *nodes: str) -> tuple[LinkFault, ...]:
        return stored_faults(self._directory, nodes or node_directories(self._directory))

    def reveal(self) -> None:
        """Make the hidden faults visible, without healing them.

        Each node's copy is revealed on its own, so a second call completes an interrupted one.
        """
        with self._lock() as config:
            copies: dict[str, dict[str, LinkFault]] = {}
            for name, faults in self._faults_by_node(config).items():
                for fault in faults:
                    if fault.hidden:
                        copies.setdefault(fault.id, {})[name] = fault
            for hidden in copies.values():
                visible = {name: replace(copy.revealed(), hits=0) for name, copy in hidden.items()}
                self._send(config, visible)
            found = merge_unexpired(copy for hidden in copies.values() for copy in hidden.values())
            self._history.record(lambda ledger: ledger.reveal_all(found))

    def end_faults_of(self, name: str) -> None:
        """Record the end of the faults that go with a stopped node, because no other has them."""
        others = [other for other in node_directories(self._directory) if other != name]
        remaining = {fault.id for fault in stored_faults(self._directory, others)}
        ending = [fault for fault in self._stored_faults(name) if fault.id not in remaining]
        self._history.record(lambda ledger: ledger.end_with_node(ending))

    def heal(self, fault_id: str = "") -> Healed:
        """Heal one fault, or all faults, immediately on every responsive or stopped node.

        Then wait for the healed links to work. Raises `InvalidRequestError` for an unknown ID, and
        `HomeError`.
        """
        with self._lock() as config:
            if fault_id:
                self._check_known(config, fault_id)
            healed = self._heal(config, str(fault_id))  # convert an `Injected` to a plain ID
        self._wait_for_recovery(config, healed)
        return healed

    def _heal_if_active(self, fault_id: str) -> None:
        with suppress(ClusterNotFoundError):
            with self._lock() as config:
                healed = self._heal(config, fault_id)
            self._wait_for_recovery(config, healed)

    def _wait_for_recovery(self, config: ClusterConfig, healed: Healed) -> None:
        self.wait_for_links(disconnected_nodes(healed), ignoring=healed.later)
        self._wait_if_clock_healed(config, healed)

    def wait_for_links(self, nodes: Collection[str], *, ignoring: Collection[str] = ()) -> None:
        """Wait until the links between `nodes` and their running peers work, and warn on timeout.

        Links that an active fault breaks are not awaited, nor are those of the nodes in `ignoring`.
        """
        if not nodes:
            return
        config = self._directory.load()

        def awaited() -> list[Link]:
            return recovering_links(
                nodes,
                [name for name in self._running(config) if name not in ignoring],
                self._stored_faults(),
                probe_timeout_ms=config.timing.link_dead_after_ms,
            )

        if not awaited():  # A cluster that has never started has no keys to connect with.
            return
        with AdminClient(self._directory, config) as admin:
            missing = wait_for_links(admin, awaited, self._stored_faults, timeout_s=_LINK_TIMEOUT_S)
            if missing:
                self._caller.warn(f"stopped waiting after {_LINK_TIMEOUT_S:g}s: {missing}")

    def _wait_if_clock_healed(self, config: ClusterConfig, healed: Healed) -> None:
        """Wait for the cluster time, unless another fault or an outage may keep it wrong."""
        if not any(fault.skew_ms for fault in healed) or self._stored_faults():
            return
        running = running_nodes(locate_processes(self._directory, self._run, config.names))
        if len(running) >= majority(len(config.names)):
            rounds = max(_CLOCK_ROUNDS_MIN, len(running))
            round_s = max(1.0, config.timing.gossip_interval_ms / 1000)
            try:
                with AdminClient(self._directory, config) as nodes:
                    wait_for_clocks(nodes, running, timeout_s=rounds * round_s)
            except WaitTimeoutError as error:  # The fault itself has been healed.
                self._caller.warn(error.message)

    def finish_healing(self, *, timeout_s: float) -> None:
        """Implement `NetworkFaults.finish_healing`."""
        with AdminClient(self._directory, self._directory.load()) as nodes:
            nodes.broadcast(FAULTS)  # A node that was paused now rereads its fault file.
            nodes.query_all(MACHINE_FAULT, MachineFault())
            wait_for_clocks(nodes, nodes.names, timeout_s=timeout_s)

    @contextmanager
    def _lock(self) -> Iterator[ClusterConfig]:
        self._directory.load()  # fail first, so that a missing cluster gets no lock file
        with self._caller.lock(self._directory.faults_lock_path):
            config = self._directory.load()
            reject_other_releases(locate_processes(self._directory, self._run, config.names))
            yield config

    @property
    def _run(self) -> ClusterRun:
        return self._registry.read(self._directory.name)

    def inject(self, selector: LinkSelector, options: FaultOptions) -> Injected:
        """Inject a fault, which is active on every responsive node when this method returns.

        Raises `InvalidRequestError` if the fault is invalid or a node rejects it. In that case, no
        node keeps the fault.
        """
        with self._lock() as config:
            fault = self._new_fault(config, selector, options)
            began_ms = fault.injected_ms or now_ms()
            try:
                injected = self._distribute(config, fault)
                injected.later += self._gateways.add(fault, config.names)
            except StoreError:
                self._lift(config, fault.id)
                raise
            self._history.record(lambda ledger: ledger.inject(fault), at_ms=began_ms)
            return injected

    def _new_fault(
        self, config: ClusterConfig, selector: LinkSelector, options: FaultOptions
    ) -> LinkFault:
        """Create a fault with a new ID, and record its selector in the registry."""
        links = selector.resolve(config.names, node_groups(config))
        hosts = selector.resolve_hosts(config.names, node_groups(config))
        others = self._active_faults(config)
        numbers = [parse_fault_number(active.id) for active in others]
        number = 1 + max([self._run.faults_made, self._history.read().faults_made, *numbers])
        fault = new_fault(options, f"f{number}", selector.kind, links, hosts)
        if fault.has_shared_count:
            self._counts.start(fault, others)
        self._registry.update(
            self._directory.name,
            lambda run: replace(run, faults={**run.faults, fault.id: selector}, faults_made=number),
        )
        return fault

    def _distribute(self, config: ClusterConfig, fault: LinkFault) -> Injected:
        """Send a fault to the nodes that it affects."""
        parts = {name: fault.at(name) for name in config.names if fault.touches(name)}
        unresponsive = self._send(config, parts)
        applied = tuple(name for name in parts if name not in unresponsive)
        return Injected(fault, applied, unresponsive, self._heal_if_active)

    def _send(self, config: ClusterConfig, parts: Mapping[str, LinkFault]) -> tuple[str, ...]:
        """Send each node its part of a fault, and return the nodes that did not respond.

        Their parts are written to their files instead.
        """
        responses = self._query(config, FAULT_SET, parts)
        unresponsive = tuple(name for name in parts if name not in responses)
        for name in unresponsive:
            path, part = self._faults_path(name), parts[name]
            stored = read_faults(path)
            others = [existing for existing in stored if existing.id != part.id]
            hits = sum(existing.hits for existing in stored if existing.id == part.id)
            write_faults(path, [*others, replace(part, hits=hits)])
        return unresponsive

    def _faults_by_node(self, config: ClusterConfig) -> dict[str, Sequence[LinkFault]]:
        """Return each node's faults. Those from an unresponsive node's file may have expired."""
        responses = self._query(config, FAULTS, dict.fromkeys(config.names, NoArguments()))
        found: dict[str, Sequence[LinkFault]] = {
            name: response.including_hidden for name, response in responses.items()
        }
        for name in node_directories(self._directory):
            if name not in responses:
                found[name] = read_faults(self._faults_path(name))
        return found

    def _active_faults(self, config: ClusterConfig) -> tuple[LinkFault, ...]:
        found = [fault for faults in self._faults_by_node(config).values() for fault in faults]
        return self._counts.with_hits(merge_unexpired([*found, *self._gateways.faults()]))

    def _heal(self, config: ClusterConfig, fault_id: str) -> Healed:
        began_ms = now_ms()
        lifted = self._lift(config, fault_id)
        active = [fault for fault in lifted if not fault.has_expired(began_ms)]
        self._history.record(lambda ledger: ledger.heal(fault_id, active), at_ms=began_ms)
        return Healed((fault.revealed() for fault in lifted), lifted.later)

    def _lift(self, config: ClusterConfig, fault_id: str) -> Healed:
        """Remove faults everywhere. One that only a file had is returned as it was there."""
        responses = self._query(
            config, FAULT_LIFT, dict.fromkeys(config.names, LiftRequest(fault_id))
        )
        healed = [fault for response in responses.values() for fault in response.lifted]
        healed += [
            fault
            for name in node_directories(self._directory)
            if name not in responses
            for fault in heal_in_file(self._faults_path(name), fault_id)
        ]
        at_gateways, silent_gateways = self._gateways.remove(fault_id)
        self._registry.update(self._directory.name, lambda run: _without_fault(run, fault_id))
        unresponsive = [name for name in config.names if name not in responses]
        return Healed(
            self._counts.with_hits(merge_fault_reports([*healed, *at_gateways])),
            (*locate_processes(self._directory, self._run, unresponsive), *silent_gateways),
        )

    def _check_known(self, config: ClusterConfig, fault_id: str) -> None:
        active = [fault.id for fault in self._active_faults(config)]
        if fault_id not in active and fault_id not in self._run.faults:
            raise unknown_fault_error(fault_id, active)

    def _query[Arguments, Response](
        self,
        config: ClusterConfig,
        command: AdminCommand[Arguments, Response],
        arguments: Mapping[str, Arguments],
    ) -> dict[str, Response]:
        """Send a command to the named nodes that have a process and are not paused."""
        running = [name for name in self._running(config) if name in arguments]
        if not running:
            return {}
        # A slow disk stalls its node in each turn: the current one, the one that authenticates the
        # connection, and the one that handles the command.
        stall_s = 3 * max(commit_delay_s(self._stored_faults(name)) for name in running)
        with AdminClient(self._directory, config, timeout_s=RESPONSE_TIMEOUT_S + stall_s) as nodes:
            return nodes.query({name: arguments[name] for name in running}, command)

    def _running(self, config: ClusterConfig) -> list[str]:
        """Return the nodes that have a process and are not paused."""
        visible = locate_processes(self._directory, self._run, config.names)
        running = {*running_nodes(visible), *nodes_elsewhere(self._directory, visible)}
        return [name for name in config.names if name in running]

    def _faults_path(self, name: str) -> Path:
        return self._directory.node(name) / FAULTS_FILE


def _without_fault(run: ClusterRun, fault_id: str) -> ClusterRun:
    """Return the run state without the given fault, or without any fault if the ID is empty."""
    remaining = {
        other_id: selector
        for other_id, selector in run.faults.items()
        if fault_id and other_id != fault_id
    }
    return replace(run, faults=remaining)
