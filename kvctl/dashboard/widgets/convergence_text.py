"""The sentences that say whether the replicas agree, and what repairs them if they do not."""

from rich.text import Text

from kvctl.dashboard.model.convergence import SyncState
from kvctl.dashboard.model.hint_queues import hint_queues
from kvctl.dashboard.model.repairs import current_repairs, streaming
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import DIM, OK, WARN
from kvctl.dashboard.widgets.key_hints import clickable, link_advice
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize


def convergence_lines(context: RenderContext) -> list[Text]:
    """Return the state of the replicas, followed by its details and its exceptions."""
    sync = context.convergence
    if sync.state is SyncState.UNKNOWN:
        return [Text(f"unknown: {describe_silence(context) or 'no Merkle roots to compare'}", DIM)]
    if sync.state is SyncState.DIVERGED:
        pairs = pluralize(len(sync.pairs), "pair differs", "pairs differ")
        # The count takes seconds to confirm, so it would trail the progress of a recovery.
        ranges = "" if _is_recovering(context) else f" in {pluralize(sync.ranges, 'range')}"
        lines = [Text(pairs + ranges, f"bold {WARN}")]
        if sync.behind:
            lines.append(Text(f"{_subject(sync.behind)} behind", WARN))
    elif context.view.changes or any(item.is_active for item in streaming(context.view)):
        lines = [Text("not converged yet", WARN)]
    elif sync.state is SyncState.CHECKING:
        lines = [Text("some roots differ; comparing ranges...", DIM)]
    elif sync.uncompared:
        lines = [Text("the compared replicas agree")]
    elif warned_nodes := context.view.warnings.keys() - {""}:
        lines = [Text(f"converged; see warning on {format_names(warned_nodes)}", WARN)]
    else:
        lines = [Text("converged", OK)]
        if sync.state is SyncState.IN_FLIGHT:
            lines[0].append(", with writes in flight", DIM)
    if sync.uncompared:
        lines.append(Text(f"{format_names(sync.uncompared)} cannot be compared", DIM))
    return lines


def _is_recovering(context: RenderContext) -> bool:
    """Return True if keys are being repaired, or hints are being delivered."""
    repairs = current_repairs(context.view)
    if any(item.state == "running" and item.done and item.kind != "comparison" for item in repairs):
        return True
    return any(queue.pending and not queue.is_blocked for queue in hint_queues(context.view))


def with_remedy(parts: list[Text], remedy: Text, width: int) -> Text:
    """Join `parts` and `remedy` into one line, dropping the last parts until the remedy fits."""
    if not remedy:
        return Text("; ").join(parts)
    line = Text("; ").join([*parts, remedy])
    while parts and line.cell_len > width:
        parts = parts[:-1]
        line = Text("; ").join([*parts, remedy])
    return line


def describe_silence(context: RenderContext) -> str:
    """Say which nodes have not reported their state, or return "" if all have."""
    view = context.view
    if context.problem:
        return "the nodes cannot be polled"
    if not view.is_complete:
        return "polling the nodes"
    if len(view.silent) == len(view.nodes):
        return "no nodes are responding"
    return f"{_subject(frozenset(view.silent))} not responding" if view.silent else ""


def _subject(names: frozenset[str]) -> str:
    return f"{format_names(names)} {'is' if len(names) == 1 else 'are'}"


def repair_remedy(context: RenderContext, selected_node: str) -> Text:
    """Say what would end the differences between replicas, if the user has to do anything."""
    sync = context.convergence
    is_repairing = any(repair.state == "running" for repair in current_repairs(context.view))
    if context.read_only or is_repairing or _is_recovering(context) or not sync.pairs:
        return Text()
    if any(context.is_cut(*pair.nodes) for pair in sync.pairs):
        return link_advice("press H to heal" if context.view.faults else "")
    if selected_node in sync.nodes_to_repair:
        return clickable(Text("press F to repair"), f":repair {selected_node}")
    if not sync.nodes_to_repair:
        return clickable(Text("run :repair"), ":repair")
    name = min(sync.nodes_to_repair)
    return clickable(Text(f"select {name} and press F"), f":repair {name}")
