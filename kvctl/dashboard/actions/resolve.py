"""Actions that resolve the siblings of a key.

A value that the user did not type is previewed before it is written. Only the siblings that were
displayed are overwritten: the key is read again and written with the causal context of that read.
Undo writes the old values back as siblings, but clients may have read the resolved value in the
meantime.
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
    """Build an action that keeps one sibling. Keeping a tombstone deletes the key."""
    words = _resolve(conflict, "--pick", f"{dot[0]}:{dot[1]}")
    preview = [_verdict(version, kept=version.dot == dot) for version in conflict.versions]
    return _settled(conflict, words, lambda values: values[dot], preview)


def _verdict(version: VersionSeen, *, kept: bool) -> str:
    value = "(deleted)" if version.value is None else brief_text(version.value)
    return f"{'keep' if kept else DROPS}  {version.dot[0]}:{version.dot[1]}  {value}"


def merge(conflict: KeyConflict) -> Action:
    """Build an action that merges the lines of all siblings, ignoring tombstones.

    If a value is truncated or binary, the action has no equivalent command, because the command
    would have to contain the merged value.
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
    """Return the merged lines of the displayed siblings, in the order they will be written."""
    versions = sorted(conflict.versions, key=lambda version: version.dot)
    values = [version.value.encode("utf-8") for version in versions if version.value is not None]
    return joined_lines(values).decode("utf-8")


def settle(conflict: KeyConflict, value: str) -> Action:
    """Build an action that replaces all siblings with `value`."""
    words = _resolve(conflict, "--value", value)
    return _settled(conflict, words, lambda _: value.encode("utf-8"))


def take_newest(conflict: KeyConflict) -> Action | None:
    """Build an action that keeps the newest sibling, or return None if the order is unknown."""
    newest = newest_of(conflict)
    return None if newest is None else take(conflict, newest.dot)


def settle_each(parts: Mapping[str, Action]) -> Action:
    """Combine per-key actions, given by key, into a single action with one preview."""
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
    """Build an action that runs `actions` in order, skipping keys that have changed.

    A failure stops the batch, and the actions that already completed can still be undone.
    """

    def perform(cluster: Cluster) -> ActionResult:
        results: list[ActionResult] = []
        problem, changed = "", 0
        for action in parts:
            try:
                results.append(action.perform(cluster))
            except ChangedMeanwhileError:
                changed += 1
            except StoreError as error:
                if not results:
                    raise
                problem = f"; {error.message}"
                break
        message = f"{verb} {len(results)} of {counted(len(parts), 'key')}"
        if changed:
            message += f"; skipped {changed} that changed in the meantime"
        undos = [result.undo for result in results if result.undo is not None]
        undo = _each(undos, "restored the siblings of") if undos else None
        return ActionResult(message + problem, undo)

    return Action((), perform, preview=tuple(preview))


def _resolve(conflict: KeyConflict, rule: str, value: str) -> tuple[str, ...]:
    return command_words("resolve", [conflict.key], [rule, value])


def _settled(
    conflict: KeyConflict, words: tuple[str, ...], choose: Choice, preview: Sequence[str] = ()
) -> Action:
    dots = [version.dot for version in conflict.versions]
    key = brief_text(conflict.key)

    def perform(cluster: Cluster) -> ActionResult:
        resolution = settle_versions(cluster, conflict.key, dots, choose)

        def undo(cluster: Cluster) -> ActionResult:
            unsettle_versions(cluster, conflict.key, resolution)
            return ActionResult(f"restored {len(resolution.replaced)} siblings of {key}")

        # The undo action has no equivalent command.
        holders = ", ".join(resolution.result.acked)
        return ActionResult(f"resolved {key} (acknowledged by {holders})", Action((), undo))

    return Action(words, perform, preview=tuple(preview))
