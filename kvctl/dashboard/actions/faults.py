"""Actions that inject and heal faults."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.actions.action import Action, ActionResult
from kvctl.dashboard.actions.syntax import CommandLine
from kvctl.engine.fault_text import format_effect, format_links
from kvctl.engine.link_selectors import LinkSelector
from kvctl.engine.roles import HiddenFaults, NetworkFaults
from kvctl.text.command_hints import command_arguments
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize

if TYPE_CHECKING:
    from kvctl.engine.base import Engine
    from kvctl.engine.faults import FaultOptions


def _fault_action(
    view: ClusterView,
    line: CommandLine,
    args: Sequence[str],
    selector: LinkSelector,
    effect: "FaultOptions | None" = None,
) -> Action:
    """Build the action that injects a fault. The default effect is a cut."""
    from kvctl.engine.faults import FaultOptions, new_fault  # noqa: PLC0415 - fast startup

    options = (effect or FaultOptions(drop=True))._replace(for_s=line.values["for_"])
    links = selector.resolve(tuple(view.nodes), view.node_groups)
    hosts = selector.resolve_hosts(tuple(view.nodes), view.node_groups)
    fault = new_fault(options, "new", selector.kind, links, hosts)
    cut = fault.cuts and fault.node_links
    summary = "partitioned the network" if cut else f"degraded {pluralize(len(links), 'link')}"
    if hosts:
        summary = f"{format_names(hosts)}: {format_effect(fault)}"

    def perform(engine: "Engine") -> ActionResult:
        fault_id = NetworkFaults.of(engine).inject_fault(selector, options)
        return ActionResult(
            f"{summary} (fault {fault_id})",
            heal(fault_id),
            is_in_effect=lambda later: fault_id in later.faults,
        )

    return Action(line.words(args), perform, faults=(fault,))


def partition(view: ClusterView, line: CommandLine) -> Action:
    groups = line.values["groups"]
    return _fault_action(view, line, groups, LinkSelector.parse("partition", groups))


def isolate(view: ClusterView, line: CommandLine) -> Action:
    from kvctl.cli.commands.faults import isolation_selector  # noqa: PLC0415 - fast startup

    nodes = line.values["nodes"]
    selector = isolation_selector(
        nodes, inward=line.values["inward"], outward=line.values["outward"]
    )
    return _fault_action(view, line, nodes, selector)


def link(view: ClusterView, line: CommandLine) -> Action:
    links, effect = line.values["links"], line.values["effect"].to_fault_options(None)
    return _fault_action(view, line, links, LinkSelector.parse("link", [links]), effect)


def clock(view: ClusterView, line: CommandLine) -> Action:
    from kvctl.engine.faults import FaultOptions  # noqa: PLC0415 - fast startup

    nodes, effect = line.values["nodes"], FaultOptions(skew_ms=line.values["skew_ms"])
    return _fault_action(view, line, nodes, LinkSelector.parse("clock", [nodes]), effect)


def disk(view: ClusterView, line: CommandLine) -> Action:
    from kvctl.engine.faults import disk_effect  # noqa: PLC0415 - fast startup

    nodes = line.values["nodes"]
    effect = disk_effect(full=line.values["full"], delay_ms=line.values["delay_ms"])
    return _fault_action(view, line, nodes, LinkSelector.parse("disk", [nodes]), effect)


def reveal() -> Action:
    def perform(engine: "Engine") -> ActionResult:
        hidden = sum(fault.hidden is True for fault in NetworkFaults.of(engine).faults())
        HiddenFaults.of(engine).reveal_faults()
        if not hidden:
            return ActionResult("no faults are hidden")
        return ActionResult(
            f"revealed {pluralize(hidden, 'fault')}",
            irreversible_reason="a revealed fault cannot be hidden again",
        )

    return Action(("faults", "--reveal"), perform)


def heal(fault_id: str) -> Action:
    def perform(engine: "Engine") -> ActionResult:
        healed = NetworkFaults.of(engine).heal(fault_id)
        if not healed:
            return ActionResult("no active faults to heal")
        members = engine.config.names
        described = "; ".join(
            f"{fault.id} {fault.kind} {format_links(fault, members)} ({format_effect(fault)})"
            for fault in healed
        )
        message = f"healed {pluralize(len(healed), 'fault')}: {described}"
        return ActionResult(
            message, irreversible_reason="press X to create a new partition instead"
        )

    return Action(command_arguments("heal", [fault_id] if fault_id else []), perform)
