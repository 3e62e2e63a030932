"""Requests to bootstrap, decommission, replace or reweight nodes."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

import mmh3
import msgspec

from kvctl.errors import ContradictionError
from kvctl.text.node_names import split_list
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.config.data_centers import unknown_dc_error
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import ChangeRequest, NewMember


@dataclass(frozen=True, slots=True)
class MembershipChange:
    """A requested membership change: the nodes to add, decommission or reweight."""

    joining: tuple[NodeSpec, ...] = ()
    """The nodes to bootstrap. Their ports are chosen when they are started."""
    leaving: tuple[str, ...] = ()
    gives_up: bool = False
    """Whether the leaving nodes are force-removed without streaming their data."""
    by_force: bool = False
    """Whether to accept data loss, and to skip the vote if a quorum no longer exists."""
    capacities: Mapping[str, float] = field(default_factory=dict)

    @property
    def lost(self) -> tuple[str, ...]:
        """The nodes to force-remove."""
        return self.leaving if self.gives_up else ()

    def was_rolled_back(self, config: ClusterConfig, before: Mapping[str, float]) -> bool:
        """Return True if `config` shows that this finished change was rolled back.

        `before` holds the capacities before the change. A capacity that matches neither its old nor
        its requested value was set by a later change.
        """
        current = {spec.name: spec.capacity for spec in config.nodes}
        changed = [
            name for name, target in self.capacities.items() if before.get(name, target) != target
        ]
        return (
            any(target.name not in current for target in self.joining)
            or any(name in current for name in self.leaving)
            or any(current.get(name) == before[name] for name in changed)
        )

    def request(
        self,
        joining: Iterable[NodeSpec] | None = None,
        disks: Mapping[str, str] | None = None,
    ) -> ChangeRequest:
        """Return the protocol request for this change.

        To begin the change, the nodes need the addresses (`joining`) and disk UUIDs (`disks`) of
        the new nodes.
        """
        disks = disks or {}
        return ChangeRequest(
            capacities=dict(self.capacities),
            add=tuple(
                NewMember(
                    name=spec.name,
                    uuid=disks.get(spec.name, ""),
                    capacity=float(spec.capacity),
                    zone=spec.zone,
                    center=spec.dc,
                    host=spec.host,
                    ports=spec.ports,
                )
                for spec in (self.joining if joining is None else joining)
            ),
            remove=self.leaving,
            gives_up=self.gives_up,
        )

    def plan_version(self, map_version: str) -> str:
        """Return a plan version that identifies both the topology and this change.

        The version ensures that a reviewed plan is executed exactly as it was shown, or not at all.
        """
        encoded = msgspec.json.encode(self.request(), order="deterministic")
        return f"{map_version}-{mmh3.hash(encoded, signed=False):08x}"


def bootstrap_request(
    config: ClusterConfig,
    names: Sequence[str] = (),
    *,
    count: int = 1,
    capacity: float = 1.0,
    zone: str = "",
    dc: str = "",
) -> MembershipChange:
    """Return a change that adds the named nodes.

    If there are fewer than `count` names, the rest are generated. `dc` is required if the cluster
    has data centers. Raises `ConfigError`, `ContradictionError` or `InvalidRequestError`.
    """
    if config.replicas and not dc:
        raise InvalidRequestError(
            "no data center specified for the new node",
            hint=f"choose one with --dc, such as `--dc {next(iter(config.replicas))}`",
        )
    if dc and dc not in config.replicas:
        raise unknown_dc_error(dc, config.replicas)
    taken = config.names
    for name in names:
        if name in taken:
            raise ContradictionError(
                f"node {name!r} already exists",
                hint="choose another name, or omit the name to use the next unused one",
            )
    new_names = list(names)
    number = 1
    while len(new_names) < count:
        name = f"n{number}"
        if name not in taken and name not in new_names:
            new_names.append(name)
        number += 1
    specs = tuple(NodeSpec(name=name, capacity=capacity, zone=zone, dc=dc) for name in new_names)
    msgspec.structs.replace(config, nodes=config.nodes + specs).validate()
    return MembershipChange(joining=specs)


def decommission_request(
    config: ClusterConfig, names: Sequence[str], *, gives_up: bool = False, by_force: bool = False
) -> MembershipChange:
    """Return a change that decommissions nodes, or force-removes them if `gives_up` is set.

    Raises `ConfigError` for an unknown node, and `InvalidRequestError` for `by_force` without
    `gives_up`.
    """
    names = split_list(names)
    for name in names:
        config.node(name)
    if by_force and not gives_up:
        raise InvalidRequestError(
            "--force requires --lost", hint="add --lost if the node's disk is permanently lost"
        )
    return MembershipChange(leaving=tuple(names), gives_up=gives_up, by_force=by_force)


def replacement_request(
    config: ClusterConfig, name: str, *, gives_up: bool = False, by_force: bool = False
) -> MembershipChange:
    """Return a change that replaces a node with one of the same capacity, zone and data center.

    Raises `ConfigError` or `InvalidRequestError`.
    """
    decommission = decommission_request(config, [name], gives_up=gives_up, by_force=by_force)
    old = config.node(name)
    bootstrap = bootstrap_request(config, capacity=old.capacity, zone=old.zone, dc=old.dc)
    return replace(decommission, joining=bootstrap.joining)


def reweight_request(config: ClusterConfig, capacities: Mapping[str, float]) -> MembershipChange:
    """Return a change that sets the capacities of nodes. Raises `ConfigError`."""
    for name, capacity in capacities.items():
        msgspec.structs.replace(config.node(name), capacity=capacity).validate()
    return MembershipChange(capacities=dict(capacities))
