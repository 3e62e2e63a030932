"""Actions that inject and heal faults."""

from typing import TYPE_CHECKING

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.cli.parsing import rule_parameters
from kvctl.dashboard.actions.action import Action, ActionResult
from kvctl.dashboard.actions.syntax import CommandLine
from kvctl.engine.fault_text import format_effect, format_links
from kvctl.engine.roles import HiddenFaults, NetworkFaults
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize
from kvctl_node.advice import command_arguments

if TYPE_CHECKING:
    from kvctl.engine.base import Engine


def inject(view: ClusterView, line: CommandLine) -> Action:
    """Build the action that injects the same fault as the command does in a shell."""
    from kvctl.cli.commands.faults import FAULT_BUILDERS  # noqa: PLC0415 - fast startup
    from kvctl.engine.faults import new_fault  # noqa: PLC0415 - fast startup

    build = FAULT_BUILDERS[line.path]
    operands, *settings = (line.values[name] for name in rule_parameters(build))
    selector, effect = build(operands, *settings)
    options = effect._replace(for_s=line.values["for_"])
    links = selector.resolve(tuple(view.nodes), view.node_groups)
    hosts = selector.resolve_hosts(tuple(view.nodes), view.node_groups)
    fault = new_fault(options, "new", selector.kind, links, hosts)
    if hosts:
        summary = f"{format_names(hosts)}: {format_effect(fault)}"
    elif not (fault.cuts and fault.node_links):
        summary = f"degraded {pluralize(len(links), 'link')}"
    elif selector.kind == "link":
        summary = f"cut {format_links(fault, view.nodes)}"
    else:
        summary = "partitioned the network"

    def perform(engine: "Engine") -> ActionResult:
        fault_id = NetworkFaults.of(engine).inject_fault(selector, options)
        return ActionResult(
            f"{summary} (fault {fault_id})",
            heal(fault_id),
            is_in_effect=lambda later: fault_id in later.faults,
        )

    return Action(line.words(operands), perform, faults=(fault,))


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
    """Build the action that heals one fault, or all faults if `fault_id` is empty."""
    words = command_arguments("heal", [fault_id] if fault_id else [])

    def supersedes(undo: Action) -> bool:
        return undo.words[: len(words)] == words  # A bare `heal` covers every `heal ID`.

    def perform(engine: "Engine") -> ActionResult:
        healed = NetworkFaults.of(engine).heal(fault_id)
        if not healed:
            return ActionResult("no active faults to heal", supersedes=supersedes)
        members = engine.config.names
        described = "; ".join(
            f"{fault.id} {fault.kind} {format_links(fault, members)} ({format_effect(fault)})"
            for fault in healed
        )
        message = f"healed {pluralize(len(healed), 'fault')}: {described}"
        return ActionResult(
            message,
            irreversible_reason="press X to create a new partition instead",
            supersedes=supersedes,
        )

    return Action(words, perform)
