"""The header line: the freshness of the view, the quorum settings and current availability."""

from __future__ import annotations

from collections.abc import Sequence

from rich.text import Text

from kvctl.analysis.feeds.base import FeedKind
from kvctl.analysis.model.state import Condition
from kvctl.analysis.rebalance_progress import Moves
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.widgets.glyphs import BAD, DIM, ELLIPSIS, OK, SEPARATOR, STEP, WARN
from kvctl.dashboard.widgets.node_rows import age_text
from kvctl.text.durations import format_duration
from kvctl.text.plural import counted
from kvctl.text.width import cut_middle, steady, width_of

TRAIL_WIDTH_MIN = 8


def header_text(scene: Scene, width: int, trail: Sequence[str] = ()) -> Text:
    """Render the header as one line, abbreviated on a narrow screen.

    `breadcrumb` is the path from the cluster to the selected item, and gets the remaining space.
    """
    wide = width >= 110
    view, quorum = scene.view, scene.view.quorum
    numbers = (("N", quorum.n), ("R", quorum.r), ("W", quorum.w))
    equals = "=" if wide else ""
    cluster = Text(steady(view.cluster) or "?", "bold")
    # A replay is always read-only, and the header already says that it is a replay.
    is_read_only = scene.read_only and scene.kind is not FeedKind.REPLAY
    parts = [
        _freshness(scene),
        *([Text("READ-ONLY" if wide else "RO", "bold")] if is_read_only else []),
        *([Text(steady(scene.problem), BAD)] if scene.problem else []),
        cluster,
        Text(" ".join([*(f"{letter}{equals}{value}" for letter, value in numbers), quorum.mode])),
        _ranges(scene, wide),
        *([_moves(scene.moves, wide)] if scene.moves else []),
        *([Text(f"faults {len(view.faults)}", f"bold {BAD}")] if view.faults else []),
        _count("conflicts" if wide else "confl", view.conflicts, WARN),
        _count("hints", view.hints_total, WARN),
    ]
    if scene.recording:
        parts.append(Text("REC", f"bold {BAD}"))
    if scene.filter:
        parts.append(Text(f"/{steady(scene.filter)}", "bold"))
    separator = f" {SEPARATOR} " if wide else "  "
    room = width - len(separator) * (len(parts) - 1) - sum(part.cell_len for part in parts)
    crumbs = [f" {STEP} {steady(name)}" for name in trail if name]
    if sum(map(width_of, crumbs)) > room:
        crumbs = crumbs[-1:]
    if room >= TRAIL_WIDTH_MIN:
        cluster.append(cut_middle("".join(crumbs), room, ELLIPSIS))
    line = Text(separator, style=DIM if wide else "").join(parts)
    line.truncate(width, overflow="ellipsis")
    return line


def _freshness(scene: Scene) -> Text:
    if scene.frozen:
        return Text(f"FROZEN +{scene.waiting}", f"bold reverse {WARN}")
    if scene.stale:
        seconds = max(0, scene.now_ms - scene.view.at_ms) // 1000
        age = f" {seconds}s" if scene.view.at_ms else ""
        return Text(f"STALE{age}", f"bold reverse {BAD}")
    nodes = scene.view.nodes.values()
    responded_ms = max((node.answered_ms for node in nodes), default=0)
    if responded_ms and scene.kind is FeedKind.LIVE and not any(node.answers for node in nodes):
        is_stopped = all(condition is Condition.DOWN for condition in scene.conditions.values())
        age = age_text(max(0, scene.now_ms - responded_ms))
        return Text(f"{'STOPPED' if is_stopped else 'NO RESPONSE'} {age}", f"bold reverse {BAD}")
    if scene.kind is FeedKind.REPLAY:
        return Text(f"REPLAY {scene.replay}".rstrip(), "bold reverse")
    return Text("LIVE", f"bold {OK}")


def _ranges(scene: Scene, wide: bool) -> Text:
    if scene.outlook is None:
        return Text("no ring yet" if scene.view.ring is None else "polling nodes", DIM)
    outlook = scene.outlook
    labels = ("ok", "degraded", "no write quorum") if wide else ("ok", "degr", "no-W")
    gap = ", " if wide else " "
    line = Text("ranges " if wide else "")
    line.append(f"{outlook.full} {labels[0]}", OK if outlook.full else DIM)
    if outlook.degraded:
        line.append(f"{gap}{outlook.degraded} {labels[1]}", WARN)
    if outlook.no_write:
        line.append(f"{gap}{outlook.no_write} {labels[2]}", f"bold {BAD}")
    if outlook.no_read:
        line.append(f"{gap}{outlook.no_read} {'no read quorum' if wide else 'no-R'}", f"bold {BAD}")
    return line


def _moves(moves: Moves, wide: bool) -> Text:
    """Describe a rebalance, counting ranges if the estimate of the remaining keys is already 0."""
    if not moves.partitions:
        return Text("topology change" if wide else "changing", "bold")
    eta = format_duration(max(1, round(moves.left_ms / 1000))) if moves.left_ms else ""
    if not wide:
        return Text(f"moving {eta}".rstrip(), "bold")
    keys = moves.keys_left
    amount = counted(keys, "key") if keys else counted(len(moves.partitions), "range")
    return Text(f"moving {amount}{eta and f', {eta} left'}", "bold")


def _count(word: str, count: int, style: str) -> Text:
    return Text(f"{word} {count}", style if count else DIM)
