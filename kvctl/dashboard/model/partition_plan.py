"""A planned network partition, and the command that applies it.

Each node belongs to one of the groups 1 to 9, or to none. Links between different groups are cut. A
node without a group is a bridge and keeps its links to all other nodes. Individual directed links
can then be toggled, for example to make a one-way cut. Plans are immutable: every edit returns a
new plan, whose effects the dashboard can preview.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import permutations
from random import Random
from typing import NamedTuple

from kvctl.engine.link_selectors import format_links
from kvctl_node.advice import command_arguments

BRIDGE = 0
GROUPS_MAX = 9

Link = tuple[str, str]


class PartitionPlan(NamedTuple):
    """An assignment of nodes to groups, with overrides for individual links."""

    groups: Mapping[str, int]
    """The group of each node, or `BRIDGE` if it has none."""
    toggled: frozenset[Link] = frozenset()
    """The directed links whose state is the opposite of what the groups imply."""

    @property
    def names(self) -> tuple[str, ...]:
        """The names of all nodes."""
        return tuple(self.groups)

    @property
    def listed_groups(self) -> list[int]:
        """Groups 1 and 2, then any others that have a node. The bridges come last."""
        return sorted({1, 2, *self.groups.values()}, key=lambda group: (group == BRIDGE, group))

    def members(self, group: int) -> list[str]:
        """Return the nodes in `group`."""
        return [name for name, assigned in self.groups.items() if assigned == group]

    def with_group(self, name: str, group: int) -> PartitionPlan:
        """Return a plan with the node in `group`, keeping any toggled links."""
        return self._replace(groups={**self.groups, name: group})

    def with_group_shifted(self, name: str, by: int) -> PartitionPlan:
        """Return a plan with the node moved by `by` places in `listed_groups`, wrapping around."""
        listed = self.listed_groups
        return self.with_group(name, listed[(listed.index(self.groups[name]) + by) % len(listed)])

    def with_link_toggled(self, link: Link) -> PartitionPlan:
        """Return a plan in which `link` is toggled between cut and connected."""
        return self._replace(toggled=self.toggled ^ {link})

    def cuts(self, link: Link) -> bool:
        """Return True if the plan cuts `link`."""
        source, target = (self.groups[name] for name in link)
        is_between_groups = BRIDGE not in (source, target) and source != target
        return is_between_groups != (link in self.toggled)

    def links(self) -> frozenset[Link]:
        """Return all directed links that the plan cuts."""
        return frozenset(link for link in permutations(self.groups, 2) if self.cuts(link))

    def sides(self) -> list[list[str]]:
        """Return the nodes of each group, in group order."""
        groups = sorted(set(self.groups.values()) - {BRIDGE})
        return [self.members(group) for group in groups]

    def command(self) -> tuple[str, ...]:
        """Return the equivalent `kvctl` arguments, or an empty tuple if no link is cut."""
        if not self.links():
            return ()
        if not self.toggled:
            return command_arguments("partition", [",".join(side) for side in self.sides()])
        return command_arguments("link", format_links(self.links()), ["--drop"])


# ---------------------------------------------------------------- presets


def connected_plan(names: Iterable[str]) -> PartitionPlan:
    """Return a plan with all nodes in group 1 and no links cut."""
    return PartitionPlan(dict.fromkeys(names, 1))


def suggested_plan(names: Sequence[str], dcs: Mapping[str, Sequence[str]]) -> PartitionPlan:
    """Return a plan that splits off the first data center, or else the largest minority."""
    majority = names[max(1, (len(names) - 1) // 2) :]
    return _split_off(names, next(iter(dcs.values())) if len(dcs) > 1 else majority)


def _split_off(names: Iterable[str], first: Sequence[str]) -> PartitionPlan:
    return PartitionPlan({name: 1 if name in first else 2 for name in names})


def _bridge_plan(names: Sequence[str], node: str) -> PartitionPlan:
    """Return a plan with two separated halves and `node` as the bridge between them."""
    others = [name for name in names if name != node]
    halves = _split_off(others, others[: len(others) // 2]).groups
    return PartitionPlan({name: halves.get(name, BRIDGE) for name in names})


def _random_plan(names: Sequence[str], rng: Random) -> PartitionPlan:
    """Return a plan with two random, non-empty sides."""
    shuffled = rng.sample(list(names), len(names))
    return _split_off(names, shuffled[: rng.randint(1, max(1, len(names) - 1))])


PRESETS: dict[str, Callable[[Sequence[str], str, Random], PartitionPlan]] = {
    "halves": lambda names, node, rng: _split_off(names, names[: len(names) // 2]),
    "majority": lambda names, node, rng: _split_off(names, names[: len(names) // 2 + 1]),
    "isolate one": lambda names, node, rng: _split_off(names, [node]),
    "bridge": lambda names, node, rng: _bridge_plan(names, node),
    "random": lambda names, node, rng: _random_plan(names, rng),
    "clear": lambda names, node, rng: connected_plan(names),
}
"""Plan factories by name. Only `isolate one` and `bridge` use the selected node."""
