"""Adding and removing nodes.

`CassandraMembers.begin` records the change and starts a background process, which calls
`carry_out` to bootstrap, then decommission, one node at a time. The command only follows the
recorded steps, so interrupting it does not affect the change.
"""

import shutil
from collections.abc import Iterator

from msgspec.structs import replace

from kvctl.engine.caller import Caller
from kvctl.engine.capabilities import UnsupportedError
from kvctl.engine.change_request import MembershipChange
from kvctl.engine.loss_estimate import DataLossEstimate
from kvctl.errors import ContradictionError, KvctlError, NameTakenError, WaitTimeoutError
from kvctl.extensions.cassandra.local import nodes
from kvctl.extensions.cassandra.local.cluster_directory import (
    DEFAULT_DC,
    HOST,
    CassandraDirectory,
    JoinMode,
    LocalCluster,
    NodeState,
    PendingChange,
    lock_cluster,
)
from kvctl.extensions.cassandra.local.keyspace import KEYSPACE, estimate_size, serving_nodes
from kvctl.extensions.cassandra.local.last_replica_guards import check_decommission, estimate_loss
from kvctl.extensions.cassandra.local.login import set_up_login
from kvctl.extensions.cassandra.local.network import ProxiedNetwork
from kvctl.extensions.cassandra.local.node_log import (
    current_run,
    has_joined_ring,
    has_seen_peer,
    is_serving,
    peer_verdicts,
)
from kvctl.extensions.cassandra.local.nodetool import Deadline, require_running, run_nodetool
from kvctl.extensions.cassandra.local.processes import (
    MEMBERSHIP,
    launching,
    node_processes,
    python_command,
    spawn,
    with_role,
)
from kvctl.extensions.cassandra.local.readiness import wait_until_ready
from kvctl.extensions.cassandra.local.replication import user_keyspaces
from kvctl.extensions.cassandra.local.requirements import check_memory
from kvctl.extensions.cassandra.local.tokens import (
    ANY_DC,
    Replication,
    Tokens,
    in_dc,
    replica_sets,
    shares,
    tokens_for_new_node,
)
from kvctl.processes.discovery import ProcessState, kill_processes, process_state, running_nodes
from kvctl.processes.polling import poll
from kvctl.processes.ports import find_ports
from kvctl.processes.supervisor import kill_nodes
from kvctl.schemas.cluster import BlockedBy, ChangesDocument
from kvctl.text.node_names import sorted_by_name
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.protocol.admin_messages import PlanAnswer, ShareChange

CANCELED = "it was canceled"
"""The error of a change that `kvctl node cancel` ended."""
_STEP_TIMEOUT_S = 120.0
_FOLLOW_HINT = Advice("run {} to follow it", ("node", "changes", "--watch"))


class CassandraMembers:
    """The `Membership` of a local Cassandra cluster."""

    def __init__(self, directory: CassandraDirectory, caller: Caller) -> None:
        self._directory = directory
        self._caller = caller

    @property
    def config(self) -> ClusterConfig:
        """The cluster's current configuration."""
        return self._directory.load()

    def changes(self) -> ChangesDocument:
        """Return the remaining steps of the current change."""
        state = self._directory.load_state()
        change = state.change
        if change is None or change.error is not None:
            return ChangesDocument(epoch=state.epoch, phase="stable", blocked_by=())
        suffix = "" if with_role(self._directory, MEMBERSHIP) else "; run `kvctl up` to continue"
        steps = [BlockedBy(name, f"bootstrapping{suffix}") for name in change.joining]
        steps += [BlockedBy(name, f"leaving the ring{suffix}") for name in change.leaving]
        steps += [
            BlockedBy(name, f"paused; run `kvctl resume {name}`")
            for name, process in sorted_by_name(node_processes(self._directory))
            if process_state(process) is ProcessState.PAUSED
        ]
        return ChangesDocument(epoch=state.epoch, phase="pending", blocked_by=tuple(steps))

    def plan(self, wanted: MembershipChange) -> PlanAnswer:
        """Return what a change would move, or raise the error that would keep it from starting.

        The sizes cover only the `kvctl` keyspace.
        """
        cluster = LocalCluster(self._directory, self._caller)
        if cluster.state.change is not None and cluster.state.change.error is None:
            raise ContradictionError("a membership change is in progress", hint=_FOLLOW_HINT)
        keyspaces = user_keyspaces(cluster)
        replications = {keyspace.name: keyspace.replication for keyspace in keyspaces}
        replication = replications.get(KEYSPACE, {})
        before, after = cluster.config, _config_after(cluster.config, wanted, replication)
        if not wanted.gives_up:
            check_decommission(keyspaces, [*map(before.node, wanted.leaving)], after.nodes)
        require_running(cluster, *(name for name in before.names if name not in wanted.lost))
        check_memory(len(wanted.joining), cluster.state.settings)
        tokens = _tokens_with(cluster, wanted)
        ends = [token for node_tokens in tokens.values() for token in node_tokens]
        pairs = zip(
            replica_sets(before, tokens, ends, replication),
            replica_sets(after, tokens, ends, replication),
            strict=True,
        )
        ranges = [(size, len(new - old), len(new)) for (size, old), (_, new) in pairs]
        moved = sum(size * gained for size, gained, _ in ranges)
        copies = sum(size * replicas for size, _, replicas in ranges)
        keys, size = estimate_size(cluster, replication)
        old_shares, new_shares = shares(before, tokens), shares(after, tokens)
        return PlanAnswer(
            version=wanted.plan_version(str(cluster.state.epoch)),
            epoch=cluster.state.epoch,
            moves=sum(gained for _, gained, _ in ranges),
            keys=round(keys * moved),
            bytes=round(size * moved),
            moved=moved / copies if copies else 0.0,
            shares={
                name: ShareChange(old_shares.get(name, 0.0), new_shares.get(name, 0.0))
                for name in tokens
            },
        )

    def cost(self, wanted: MembershipChange) -> DataLossEstimate:
        """Estimate the data loss from force-removing the leaving nodes."""
        return estimate_loss(LocalCluster(self._directory, self._caller), wanted.leaving)

    def begin(
        self, wanted: MembershipChange, *, version: str | None = None, timeout_s: float
    ) -> PlanAnswer:
        """Record the change, and start the process that carries it out."""
        with lock_cluster(self._directory, self._caller) as cluster:
            state, config = cluster.state, cluster.config
            joining = [spec.name for spec in wanted.joining]
            if taken := set(joining) & set(config.names):
                raise NameTakenError(f"node {min(taken)!r} already exists")
            plan = self.plan(wanted)
            if version not in (None, plan.version):
                raise ContradictionError(
                    f"plan {version!r} does not match this change or the current topology",
                    hint="run the command with --plan again",
                )
            tokens = _tokens_with(cluster, wanted)
            for name in joining:
                state.nodes[name] = NodeState(tokens=tuple(tokens[name]), join=JoinMode.BOOTSTRAP)
            state.change = PendingChange(
                joining=joining, leaving=list(wanted.leaving), lost=wanted.gives_up
            )
            specs = find_ports(self._directory, config.nodes + wanted.joining)
            cluster.save()
            self._directory.save(replace(config, nodes=specs))
            self.resume()
        return plan

    def follow(
        self, wanted: MembershipChange, begun: PlanAnswer, *, timeout_s: float
    ) -> Iterator[ChangesDocument]:
        """Yield the progress of a change until it is complete. Raises `KvctlError` if it fails."""
        for _ in poll(timeout_s, every_s=0.5):
            is_running = bool(with_role(self._directory, MEMBERSHIP))
            change = self._directory.load_state().change
            if change is None:
                return
            if change.error is not None:
                raise KvctlError(
                    f"the membership change failed: {change.error}",
                    hint=Advice("run {} to check the nodes, then try again", ("status",)),
                )
            if not is_running:
                raise KvctlError(
                    "the membership change was interrupted",
                    hint=Advice("run {} to continue it", ("up",)),
                )
            yield self.changes()
        raise WaitTimeoutError(
            f"the membership change is still in progress after {timeout_s:g}s", hint=_FOLLOW_HINT
        )

    def detach(self, wanted: MembershipChange) -> None:
        """Do nothing, because every change runs in the background."""

    def resume(self) -> None:
        """Start the background process if a change is pending and the process is not running."""
        change = self._directory.load_state().change
        if change and change.error is None and not with_role(self._directory, MEMBERSHIP):
            command = python_command(self._directory, MEMBERSHIP, "background_tasks", "membership")
            spawn(command, self._directory.tasks_log_path)

    def cancel(self, *, timeout_s: float) -> None:
        """Remove the nodes that have not finished bootstrapping."""
        with lock_cluster(self._directory, self._caller) as cluster:
            change = cluster.state.change
            if change is None or change.error is not None:
                raise ContradictionError("no membership change is in progress")
            if not change.joining:
                raise UnsupportedError(
                    "Cassandra cannot cancel the removal of a node", hint=_FOLLOW_HINT
                )
            if has_joined_ring(cluster, name := change.joining[0]):
                raise ContradictionError(
                    f"cannot cancel the change: {name} has already joined the ring",
                    hint=Advice("wait for the change to finish, then run {}", ("node", "rm", name)),
                )
            kill_processes(with_role(self._directory, MEMBERSHIP))
            ports = {spec.name: spec.peer_port for spec in cluster.config.nodes}
            _abandon(cluster, CANCELED)
        if name not in cluster.config.names:
            _remove_from_gossip(cluster, ports[name], Deadline(timeout_s))


def _remove_from_gossip(cluster: LocalCluster, peer_port: int, deadline: Deadline) -> None:
    """Make the nodes forget a peer that was killed while it was bootstrapping.

    Otherwise, for about a minute, writes wait for it and no other node can bootstrap.
    """
    for name in running_nodes(node_processes(cluster.directory)):
        if is_serving(cluster, name) and has_seen_peer(cluster, name, peer_port):
            address = f"{HOST}:{peer_port}"
            run_nodetool(cluster, name, "assassinate", address, deadline=deadline, needs=[name])
            return


def _config_after(
    config: ClusterConfig, wanted: MembershipChange, replication: Replication
) -> ClusterConfig:
    """Return the configuration that a change leads to. Raises `InvalidRequestError`.

    `replication` is the current setting of the `kvctl` keyspace, which may have been lowered.
    """
    if wanted.capacities or any(spec.capacity != 1 for spec in wanted.joining):
        raise UnsupportedError("the Cassandra engine does not support node capacities")
    specs = tuple(spec for spec in config.nodes + wanted.joining if spec.name not in wanted.leaving)
    for dc, configured in (config.replicas or {"": config.quorum.n}).items():
        current = replication.get(dc or DEFAULT_DC, replication.get(ANY_DC, 0))
        factor = max(1, min(configured, current))
        remaining = sum(spec.dc == dc for spec in specs)
        if remaining < factor:
            place = f" in data center {dc}" if dc else ""
            raise InvalidRequestError(
                f"only {pluralize(remaining, 'node')} would remain{place}, fewer than the "
                f"replication factor ({factor})",
                hint=Advice("add a node first, or use {}", ("node", "replace")),
            )
    return _with_nodes(config, specs)


def _with_nodes(config: ClusterConfig, specs: tuple[NodeSpec, ...]) -> ClusterConfig:
    """Replace the nodes, and lower any replication factor or quorum that exceeds their number."""
    replicas = {dc: min(factor, len(in_dc(specs, dc))) for dc, factor in config.replicas.items()}
    n = sum(replicas.values()) or min(config.quorum.n, len(specs))
    quorum = replace(config.quorum, n=n, r=min(config.quorum.r, n), w=min(config.quorum.w, n))
    return replace(config, nodes=specs, replicas=replicas, quorum=quorum)


def _tokens_with(cluster: LocalCluster, wanted: MembershipChange) -> Tokens:
    """Return the tokens of the current nodes and of the nodes that a change adds."""
    tokens = {name: cluster.state.nodes[name].tokens for name in cluster.config.names}
    config = replace(cluster.config, nodes=cluster.config.nodes + wanted.joining)
    for spec in wanted.joining:
        tokens[spec.name] = tokens_for_new_node(config, tokens, spec.dc)
    return tokens


# ------------------------------------------------------------------ the background process


def carry_out(directory: CassandraDirectory, caller: Caller) -> None:
    """Take the remaining steps of the recorded change, and record any failure.

    The lock is not held while data streams, so other commands can inject faults meanwhile.
    """
    try:
        while (change := directory.load_state().change) and change.error is None:
            if change.joining:
                _bootstrap(directory, caller, change.joining[0])
            else:
                _remove(directory, caller, change.leaving[0], lost=change.lost)
    except StoreError as error:
        with lock_cluster(directory, caller) as cluster:
            _abandon(cluster, error.message)


def _bootstrap(directory: CassandraDirectory, caller: Caller, name: str) -> None:
    with launching() as launch:
        with lock_cluster(directory, caller) as cluster:
            ProxiedNetwork(cluster).connect_nodes()
            process = node_processes(directory).get(name)
            starting = {name: process} if process else nodes.launch_nodes(cluster, [name], launch)
        wait_until_ready(cluster, starting, _STEP_TIMEOUT_S)
    with lock_cluster(directory, caller) as cluster:
        node = cluster.state.nodes[name]
        node.join, node.stopped = JoinMode.MEMBER, False
        _complete_step(cluster, name)


def _remove(directory: CassandraDirectory, caller: Caller, name: str, *, lost: bool) -> None:
    cluster = LocalCluster(directory, caller)
    if lost:
        with lock_cluster(directory, caller) as locked:
            if locked.state.change:
                kill_nodes(locked, locked.state.change.leaving)
        _force_remove(cluster, name)
    elif "DECOMMISSIONED" not in current_run(directory.log_path(name)):
        # A keyspace may have been altered since the change began.
        staying = [spec for spec in cluster.config.nodes if spec.name != name]
        check_decommission(user_keyspaces(cluster), [cluster.config.node(name)], staying)
        # Without --force, Cassandra would also check the replication factors of its own keyspaces,
        # which exceed the size of a small cluster.
        _stream(cluster, name, "decommission", "--force")
    with lock_cluster(directory, caller) as cluster:
        _forget(cluster, name)
        _complete_step(cluster, name)


def _force_remove(cluster: LocalCluster, name: str) -> None:
    """Remove a dead node with `nodetool removenode`, which streams from the other replicas."""
    survivor = serving_nodes(cluster)[0]
    for _ in poll(_STEP_TIMEOUT_S, every_s=0.5):
        if not peer_verdicts(cluster, survivor)[name]:
            break
    address = f"{HOST}:{cluster.config.node(name).peer_port}"
    deadline = Deadline(_STEP_TIMEOUT_S)
    for line in run_nodetool(cluster, survivor, "status", deadline=deadline, needs=[survivor]):
        if address in (words := line.split()):
            _stream(cluster, survivor, "removenode", words[-2])  # the Host ID column


def _stream(cluster: LocalCluster, name: str, *arguments: str) -> None:
    """Run a nodetool command that changes the ring, however long it takes.

    A paused node continues the operation when it resumes, so giving up would leave the ring and the
    configuration in disagreement. Commands only `follow` this process, with their own timeout.
    """
    run_nodetool(cluster, name, *arguments, deadline=Deadline(None), needs=())


def _complete_step(cluster: LocalCluster, name: str) -> None:
    state = cluster.state
    state.has_replicated_roles = False
    cluster.save()
    try:
        set_up_login(cluster)
    except StoreError as error:  # The ring has changed regardless, and the next `up` tries again.
        cluster.caller.notify(f"cannot replicate the roles to every node: {error.message}")
    if change := state.change:
        (change.joining if name in change.joining else change.leaving).remove(name)
        state.change = change if change.joining or change.leaving else None
    state.epoch += 1
    cluster.save()


def _abandon(cluster: LocalCluster, reason: str) -> None:
    """End the change with an error, and remove the nodes that have not joined the ring."""
    nodes.settle_joins(cluster)
    for name in cluster.config.names:
        node = cluster.state.nodes[name]
        if node.join is not JoinMode.BOOTSTRAP:
            continue
        if has_joined_ring(cluster, name):  # It owns tokens, even if it has been killed since.
            node.join = JoinMode.MEMBER
        else:
            _forget(cluster, name)
    cluster.state.change = PendingChange(error=reason)
    cluster.save()


def _forget(cluster: LocalCluster, name: str) -> None:
    """Kill a node that is not in the ring, and delete its configuration and data."""
    kill_nodes(cluster, [name])
    specs = tuple(spec for spec in cluster.config.nodes if spec.name != name)
    cluster.config = cluster.directory.save(_with_nodes(cluster.config, specs))
    del cluster.state.nodes[name]
    ProxiedNetwork(cluster).connect_nodes()
    if cluster.directory.node(name).exists():
        shutil.rmtree(cluster.directory.node(name))
