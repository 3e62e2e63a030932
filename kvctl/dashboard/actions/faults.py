"""Actions that inject and heal network faults."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.cluster.faults.link_selectors import LinkSelector
from kvctl.dashboard.actions.action import Action, ActionResult
from kvctl.dashboard.actions.syntax import CommandLine
from kvctl.text.command_hints import command_arguments
from kvctl.text.plural import pluralize
from kvctl_node.protocol.link_fault import LinkFault

if TYPE_CHECKING:
    from kvctl.api import Cluster


def _fault_action(
    view: ClusterView,
    line: CommandLine,
    selector: LinkSelector,
    args: Sequence[str],
    options: dict[str, Any],
    *,
    is_cut: bool = True,
) -> Action:
    """Build the action for `partition`, `isolate` or `link`."""
    links = selector.resolve(tuple(view.nodes), view.data_centers)
    effect = "partitioned the network" if is_cut else f"degraded {pluralize(len(links), 'link')}"

    def perform(cluster: Cluster) -> ActionResult:
        fault_id = getattr(cluster, line.path)(*args, **options, **line.duration)
        return ActionResult(f"{effect} (fault {fault_id})", heal(fault_id))

    return Action(line.words(args), perform, cut_links=frozenset(links if is_cut else ()))


def partition(view: ClusterView, line: CommandLine) -> Action:
    groups = line.values["groups"]
    return _fault_action(view, line, LinkSelector.parse("partition", groups), groups, {})


def isolate(view: ClusterView, line: CommandLine) -> Action:
    from kvctl.cli.commands.faults import isolation_selector  # noqa: PLC0415 - fast startup

    nodes = line.values["nodes"]
    selector = isolation_selector(
        nodes, inward=line.values["inward"], outward=line.values["outward"]
    )
    spared = {side: False for side in ("inward", "outward") if not getattr(selector, side)}
    return _fault_action(view, line, selector, nodes, spared)


def link(view: ClusterView, line: CommandLine) -> Action:
    links, effect = line.values["links"], line.values["effect"].to_fault_options(None)
    options = {name: value for name, value in effect._asdict().items() if value}
    is_cut = effect.drop or (effect.loss == 1 and not (effect.messages or effect.first))
    selector = LinkSelector.parse("link", [links])
    selected = selector.resolve(tuple(view.nodes), view.data_centers)
    LinkFault(id="new", kind="link", links=selected, **options).validate()
    return _fault_action(view, line, selector, links, options, is_cut=is_cut)


def heal(fault_id: str) -> Action:
    def perform(cluster: Cluster) -> ActionResult:
        healed = len(cluster.heal(fault_id))
        if not healed:
            return ActionResult("no active faults to heal")
        message = f"healed {pluralize(healed, 'fault')}"
        return ActionResult(
            message, irreversible_reason="press X to create a new partition instead"
        )

    return Action(command_arguments("heal", [fault_id] if fault_id else []), perform)
