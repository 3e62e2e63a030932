"""What a person asks for, as one change: who joins, who leaves, and who is to own more or less."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

import mmh3
import msgspec

from kvctl.errors import ContradictionError
from kvctl.text.node_names import split_list
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.config.data_centers import no_such_center
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import ChangeRequest, NewMember


@dataclass(frozen=True, slots=True)
class WantedChange:
    """What shall be different in the end."""

    joining: tuple[NodeSpec, ...] = ()
    """Without ports: they are chosen when the servers are started."""
    leaving: tuple[str, ...] = ()
    gives_up: bool = False
    """The disks of those who leave never return, so nobody waits for what is on them."""
    by_force: bool = False
    """Too few members are left to decide that; a person does."""
    capacities: Mapping[str, float] = field(default_factory=dict)

    @property
    def lost(self) -> tuple[str, ...]:
        """Those who are given up."""
        return self.leaving if self.gives_up else ()

    def was_taken_back(self, config: ClusterConfig, before: Mapping[str, float]) -> bool:
        """Whether the cluster is as before a change that is over.

        `before`: the capacities then. One that is neither that nor the wanted one was set since.
        """
        now = {spec.name: spec.capacity for spec in config.nodes}
        changed = [name for name, one in self.capacities.items() if before.get(name, one) != one]
        return (
            any(one.name not in now for one in self.joining)
            or any(name in now for name in self.leaving)
            or any(now.get(name) == before[name] for name in changed)
        )

    def request(
        self,
        joining: Iterable[NodeSpec] | None = None,
        disks: Mapping[str, str] | None = None,
    ) -> ChangeRequest:
        """As the nodes are asked. To begin, they have to know `joining` by address and disk."""
        disks = disks or {}
        return ChangeRequest(
            capacities=dict(self.capacities),
            add=tuple(
                NewMember(
                    name=one.name,
                    uuid=disks.get(one.name, ""),
                    capacity=float(one.capacity),
                    zone=one.zone,
                    center=one.dc,
                    host=one.host,
                    ports=one.ports,
                )
                for one in (self.joining if joining is None else joining)
            ),
            remove=self.leaving,
            gives_up=self.gives_up,
        )

    def plan_version(self, map_version: str) -> str:
        """The name of a plan: of the map that it was made from, and of the change that it is for.

        So a plan that was shown is carried out as it was shown, or not at all.
        """
        wish = msgspec.json.encode(self.request(), order="deterministic")
        return f"{map_version}-{mmh3.hash(wish, signed=False):08x}"


def joining(
    config: ClusterConfig,
    names: Sequence[str] = (),
    *,
    count: int = 1,
    capacity: float = 1.0,
    zone: str = "",
    dc: str = "",
) -> WantedChange:
    """The named servers join, and as many more as make up the count, under the next free names.

    `dc`: their data center, where there are several. Raises `ConfigError`, `ContradictionError`,
    `InvalidRequestError`.
    """
    if config.replicas and not dc:
        raise InvalidRequestError(
            "no data center specified for the new node",
            hint=f"choose one with --dc, such as `--dc {next(iter(config.replicas))}`",
        )
    if dc and dc not in config.replicas:
        raise no_such_center(dc, config.replicas)
    taken = config.names
    for name in names:
        if name in taken:
            raise ContradictionError(
                f"node {name!r} already exists",
                hint="choose another name, or omit the name to use the next unused one",
            )
    chosen = list(names)
    number = 1
    while len(chosen) < count:
        name = f"n{number}"
        if name not in taken and name not in chosen:
            chosen.append(name)
        number += 1
    specs = tuple(NodeSpec(name=name, capacity=capacity, zone=zone, dc=dc) for name in chosen)
    msgspec.structs.replace(config, nodes=config.nodes + specs).validate()
    return WantedChange(joining=specs)


def leaving(
    config: ClusterConfig, names: Sequence[str], *, gives_up: bool = False, by_force: bool = False
) -> WantedChange:
    """These members leave. Raises `ConfigError` for a stranger, `InvalidRequestError`."""
    names = split_list(names)
    for name in names:
        config.node(name)
    if by_force and not gives_up:
        raise InvalidRequestError(
            "--force requires --lost", hint="add --lost if the node's disk is permanently lost"
        )
    return WantedChange(leaving=tuple(names), gives_up=gives_up, by_force=by_force)


def replacing(
    config: ClusterConfig, name: str, *, gives_up: bool = False, by_force: bool = False
) -> WantedChange:
    """A new server takes a member's place, with its capacity, zone and data center.

    Raises `ConfigError`, `InvalidRequestError`.
    """
    left = leaving(config, [name], gives_up=gives_up, by_force=by_force)
    old = config.node(name)
    new = joining(config, capacity=old.capacity, zone=old.zone, dc=old.dc)
    return replace(left, joining=new.joining)


def reweighing(config: ClusterConfig, capacities: Mapping[str, float]) -> WantedChange:
    """Members own more, or less. Raises `ConfigError`."""
    for name, capacity in capacities.items():
        msgspec.structs.replace(config.node(name), capacity=capacity).validate()
    return WantedChange(capacities=dict(capacities))
