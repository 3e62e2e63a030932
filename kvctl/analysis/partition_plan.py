"""The plan of a network partition: groups of nodes, single links, and the command for it.

Every node is in one of the groups 1 to 9, or in none. A node in no group is a bridge: it keeps its
links to all others. Links between groups are cut. Single directed links can then be cut or
restored, for example for a one-way cut. A plan is immutable: each change returns a new plan, so the
dashboard can show what it would do.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import permutations
from random import Random
from typing import NamedTuple

from kvctl.cluster.faults.links import link_words
from kvctl.text.command_hints import command_words

BRIDGE = 0
GROUPS_MAX = 9

Link = tuple[str, str]


class PartitionPlan(NamedTuple):
    """The group of each node, and the single links that differ from the groups."""

    groups: Mapping[str, int]
    """By node; `BRIDGE` for none."""
    turned: frozenset[Link] = frozenset()
    """Directed links that are cut although the groups keep them, or the reverse."""

    @property
    def names(self) -> tuple[str, ...]:
        """All nodes."""
        return tuple(self.groups)

    def with_group(self, name: str, group: int) -> PartitionPlan:
        """The plan with a node in another group. Changes of single links are kept."""
        return self._replace(groups={**self.groups, name: group})

    def moved(self, name: str, by: int) -> PartitionPlan:
        """The plan with a node in the next group. After the last group come a new one, the bridge,
        and group 1."""
        others = [group for one, group in self.groups.items() if one != name]
        highest = min(GROUPS_MAX, max(others, default=BRIDGE) + 1)
        return self.with_group(name, (self.groups[name] + by) % (highest + 1))

    def with_turned(self, link: Link) -> PartitionPlan:
        """The plan with one link cut, or restored if it was cut."""
        return self._replace(turned=self.turned ^ {link})

    def cuts(self, link: Link) -> bool:
        """Whether the plan cuts this link."""
        one, other = (self.groups[name] for name in link)
        is_between_groups = BRIDGE not in (one, other) and one != other
        return is_between_groups != (link in self.turned)

    def links(self) -> frozenset[Link]:
        """All directed links that the plan cuts."""
        return frozenset(link for link in permutations(self.groups, 2) if self.cuts(link))

    def sides(self) -> list[list[str]]:
        """The nodes of each group, in order."""
        groups = sorted(set(self.groups.values()) - {BRIDGE})
        return [[name for name, one in self.groups.items() if one == group] for group in groups]

    def words(self) -> tuple[str, ...]:
        """The equivalent command, without `kvctl`; () if nothing is cut."""
        if not self.links():
            return ()
        if not self.turned:
            return command_words("partition", [",".join(side) for side in self.sides()])
        return command_words("link", link_words(self.links()), ["--drop"])


# ---------------------------------------------------------------- presets


def whole(names: Iterable[str]) -> PartitionPlan:
    """A plan without cuts: all nodes are in the first group."""
    return PartitionPlan(dict.fromkeys(names, 1))


def _against_the_rest(names: Iterable[str], first: Sequence[str]) -> PartitionPlan:
    return PartitionPlan({name: 1 if name in first else 2 for name in names})


def _bridge(names: Sequence[str], node: str) -> PartitionPlan:
    """Two halves that cannot reach each other, and one node that reaches both."""
    others = [name for name in names if name != node]
    halves = _against_the_rest(others, others[: len(others) // 2]).groups
    return PartitionPlan({name: halves.get(name, BRIDGE) for name in names})


def _random(names: Sequence[str], rng: Random) -> PartitionPlan:
    """Two random sides, neither of them empty."""
    shuffled = rng.sample(list(names), len(names))
    return _against_the_rest(names, shuffled[: rng.randint(1, max(1, len(names) - 1))])


PRESETS: dict[str, Callable[[Sequence[str], str, Random], PartitionPlan]] = {
    "halves": lambda names, node, rng: _against_the_rest(names, names[: len(names) // 2]),
    "majority": lambda names, node, rng: _against_the_rest(names, names[: len(names) // 2 + 1]),
    "isolate one": lambda names, node, rng: _against_the_rest(names, [node]),
    "bridge": lambda names, node, rng: _bridge(names, node),
    "random": lambda names, node, rng: _random(names, rng),
    "clear": lambda names, node, rng: whole(names),
}
"""Plans by name, for these nodes; two of them are about the chosen one."""
