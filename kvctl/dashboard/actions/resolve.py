"""Settling the siblings of a key.

A value that nobody typed is shown before it is written. Only versions that were shown are
overwritten: the key is read again first, and written with the context of that read. Undoing it
writes the old values again, as siblings; who has read the key meanwhile has seen one value.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from kvctl.analysis.model.observation import KeyConflict, VersionSeen
from kvctl.analysis.sibling_clocks import joined_lines, newest_of
from kvctl.dashboard.actions.action import Action, ActionResult, brief_text
from kvctl.dashboard.actions.key_requests import (
    ChangedMeanwhileError,
    Choice,
    Dot,
    settle_versions,
    unsettle_versions,
)
from kvctl.text.command_hints import command_words
from kvctl.text.plural import counted
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.api import Cluster

PREVIEW_LINES_MAX = 12
DROPS = "drop"
MERGED = "Merged value:"


def take(conflict: KeyConflict, dot: Dot) -> Action:
    """Keep one version. A tombstone deletes the key."""
    words = _resolve(conflict, "--pick", f"{dot[0]}:{dot[1]}")
    preview = [_verdict(version, kept=version.dot == dot) for version in conflict.versions]
    return _settled(conflict, words, lambda values: values[dot], preview)


def _verdict(version: VersionSeen, *, kept: bool) -> str:
    value = "(deleted)" if version.value is None else brief_text(version.value)
    return f"{'keep' if kept else DROPS}  {version.dot[0]}:{version.dot[1]}  {value}"


def merge(conflict: KeyConflict) -> Action:
    """Merge the lines of all versions; tombstones have none.

    If only a part of a value is known, there is no equivalent command: it would have to contain the
    result.
    """

    def choose(values: Mapping[Dot, bytes | None]) -> bytes:
        return joined_lines([value for _, value in sorted(values.items()) if value is not None])

    words: tuple[str, ...] = ()
    preview = ["The lines of all siblings will be merged into one value."]
    if all(version.is_whole_text for version in conflict.versions):
        text = joined_text(conflict)
        words = _resolve(conflict, "--value", text)
        lines = text.splitlines()
        preview = [MERGED, *(f"  {brief_text(line)}" for line in lines[:PREVIEW_LINES_MAX])]
        if len(lines) > PREVIEW_LINES_MAX:
            preview.append(f"and {counted(len(lines) - PREVIEW_LINES_MAX, 'more line')}")
    return _settled(conflict, words, choose, preview)


def joined_text(conflict: KeyConflict) -> str:
    """The merged lines of the versions shown, in the order in which they will be written."""
    shown = sorted(conflict.versions, key=lambda version: version.dot)
    values = [version.value.encode("utf-8") for version in shown if version.value is not None]
    return joined_lines(values).decode("utf-8")


def settle(conflict: KeyConflict, value: str) -> Action:
    """Replace all versions by this text."""
    words = _resolve(conflict, "--value", value)
    return _settled(conflict, words, lambda _: value.encode("utf-8"))


def take_newest(conflict: KeyConflict) -> Action | None:
    """Keep the version that was written last; None if that is unknown."""
    newest = newest_of(conflict)
    return None if newest is None else take(conflict, newest.dot)


def settle_each(parts: Mapping[str, Action]) -> Action:
    """Settle keys, each with its own action."""
    if len(parts) == 1:
        return next(iter(parts.values()))
    preview = [f"{len(parts)} keys will be resolved:"]
    for key, action in list(parts.items())[:PREVIEW_LINES_MAX]:
        writes = [line.strip() for line in action.preview if not line.startswith((DROPS, MERGED))]
        preview.append(f"{brief_text(key)}  {brief_text(', '.join(writes))}")
    if len(parts) > PREVIEW_LINES_MAX:
        preview.append(f"and {counted(len(parts) - PREVIEW_LINES_MAX, 'more key')}")
    return _each(list(parts.values()), "resolved", preview)


def _each(parts: Sequence[Action], verb: str, preview: Sequence[str] = ()) -> Action:
    """The same for many keys. Those that changed since a person saw them are left alone. If one
    fails, the later ones are not begun, and the earlier ones can be undone."""

    def perform(cluster: Cluster) -> ActionResult:
        done: list[ActionResult] = []
        problem, changed = "", 0
        for part in parts:
            try:
                done.append(part.perform(cluster))
            except ChangedMeanwhileError:
                changed += 1
            except StoreError as error:
                if not done:
                    raise
                problem = f"; {error.message}"
                break
        sentence = f"{verb} {len(done)} of {counted(len(parts), 'key')}"
        if changed:
            sentence += f"; skipped {changed} that changed in the meantime"
        undos = [one.undo for one in done if one.undo is not None]
        undo = _each(undos, "restored the siblings of") if undos else None
        return ActionResult(sentence + problem, undo)

    return Action((), perform, preview=tuple(preview))


def _resolve(conflict: KeyConflict, rule: str, value: str) -> tuple[str, ...]:
    return command_words("resolve", [conflict.key], [rule, value])


def _settled(
    conflict: KeyConflict, words: tuple[str, ...], choose: Choice, preview: Sequence[str] = ()
) -> Action:
    shown = [version.dot for version in conflict.versions]
    key = brief_text(conflict.key)

    def perform(cluster: Cluster) -> ActionResult:
        settled = settle_versions(cluster, conflict.key, shown, choose)

        def undo(cluster: Cluster) -> ActionResult:
            unsettle_versions(cluster, conflict.key, settled)
            return ActionResult(f"restored {len(settled.replaced)} siblings of {key}")

        # No single command can undo it.
        holders = ", ".join(settled.result.acked)
        return ActionResult(f"resolved {key} (acknowledged by {holders})", Action((), undo))

    return Action(words, perform, preview=tuple(preview))
