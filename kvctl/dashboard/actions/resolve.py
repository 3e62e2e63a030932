"""Actions that resolve the siblings of a key.

A value that the user did not type is previewed before it is written. Only the siblings that were
displayed are overwritten: the key is read again and written with the causal context of that read.
Undo writes the old values back as siblings, but clients may have read the resolved value in the
meantime.
"""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from kvctl.analysis.cluster_view.observation import KeyConflict, SiblingVersion
from kvctl.dashboard.actions.action import Action, ActionResult, abbreviate
from kvctl.dashboard.actions.key_requests import (
    ChangedMeanwhileError,
    Dot,
    MergeFunction,
    resolve_siblings,
    restore_siblings,
)
from kvctl.dashboard.model.sibling_clocks import merge_lines, newest_sibling
from kvctl.text.dots import format_dot
from kvctl.text.plural import pluralize
from kvctl_node.advice import command_arguments
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.engine.base import Engine

PREVIEW_LINES_MAX = 12
DROP_LABEL = "drop"
MERGED_HEADING = "Merged value:"
_DELETES_KEY = "This deletes the key."
_TYPED_IS_FINAL = "a conflict with a counter or a set cannot be restored"


def keep_sibling(conflict: KeyConflict, dot: Dot) -> Action:
    """Build an action that keeps one sibling. Keeping a tombstone deletes the key."""
    words = _resolve_command(conflict, "--pick", format_dot(dot))
    preview = [_preview_line(version, kept=version.dot == dot) for version in conflict.versions]
    if any(version.dot == dot and version.value is None for version in conflict.versions):
        preview.append(_DELETES_KEY)
    if any(version.type != "value" for version in conflict.versions):
        preview.append("This cannot be undone.")
    return _resolution_action(conflict, words, dot, preview)


def _preview_line(version: SiblingVersion, *, kept: bool) -> str:
    value = "(deleted)" if version.value is None else abbreviate(version.value)
    if version.type != "value":
        value = f"{version.type} {value}"
    return f"{'keep' if kept else DROP_LABEL}  {format_dot(version.dot)}  {value}"


def merge_siblings(conflict: KeyConflict) -> Action:
    """Build an action that merges the lines of all siblings, ignoring tombstones.

    If a value is truncated or binary, the action has no equivalent command, because the command
    would have to contain the merged value.
    """

    def choose(values: Mapping[Dot, bytes | None]) -> bytes:
        return merge_lines([value for _, value in sorted(values.items()) if value is not None])

    words: tuple[str, ...] = ()
    preview = ["The lines of all siblings will be merged into one value."]
    if all(version.is_complete_text for version in conflict.versions):
        text = merged_text(conflict)
        words = _resolve_command(conflict, "--value", text)
        lines = text.splitlines()
        preview = [MERGED_HEADING, *(f"  {abbreviate(line)}" for line in lines[:PREVIEW_LINES_MAX])]
        if len(lines) > PREVIEW_LINES_MAX:
            preview.append(f"and {pluralize(len(lines) - PREVIEW_LINES_MAX, 'more line')}")
    return _resolution_action(conflict, words, choose, preview)


def merged_text(conflict: KeyConflict) -> str:
    """Return the merged lines of the displayed siblings, in the order they will be written."""
    versions = sorted(conflict.versions, key=lambda version: version.dot)
    values = [version.value.encode("utf-8") for version in versions if version.value is not None]
    return merge_lines(values).decode("utf-8")


def replace_siblings(conflict: KeyConflict, value: str, *, is_resumed: bool = False) -> Action:
    """Build an action that replaces all siblings with `value`.

    A resumed edit may be older than the siblings, so they are previewed.
    """
    words = _resolve_command(conflict, "--value", value)
    preview = []
    if is_resumed:
        preview.append(f"The unsaved edit replaces all {len(conflict.versions)} siblings:")
        preview += [_preview_line(version, kept=False) for version in conflict.versions]
    return _resolution_action(conflict, words, lambda _: value.encode("utf-8"), preview)


def keep_newest(conflict: KeyConflict) -> Action | None:
    """Build an action that keeps the newest sibling, or return None if the order is unknown."""
    newest = newest_sibling(conflict)
    return None if newest is None else keep_sibling(conflict, newest.dot)


def resolve_all(actions: Mapping[str, Action]) -> Action:
    """Combine the actions for several keys into a single action with one preview.

    `actions` maps each key to its action.
    """
    if len(actions) == 1:
        return next(iter(actions.values()))
    preview = [f"The siblings of {len(actions)} keys will be resolved:"]
    if deleted := sum(_DELETES_KEY in action.preview for action in actions.values()):
        # The list below may be too short to show these keys.
        preview.insert(
            0, f"This deletes {pluralize(deleted, 'key')} whose newest sibling is a tombstone."
        )
    for key, action in list(actions.items())[:PREVIEW_LINES_MAX]:
        writes = [
            line.strip()
            for line in action.preview
            if not line.startswith((DROP_LABEL, MERGED_HEADING, _DELETES_KEY))
        ]
        preview.append(f"{abbreviate(key)}  {abbreviate(', '.join(writes))}")
    if len(actions) > PREVIEW_LINES_MAX:
        preview.append(f"and {pluralize(len(actions) - PREVIEW_LINES_MAX, 'more key')}")
    return _batch(list(actions.values()), "resolved the siblings of", preview)


def _batch(actions: Sequence[Action], verb: str, preview: Sequence[str] = ()) -> Action:
    """Build an action that runs `actions` in order, skipping keys that have changed.

    A failure stops the batch, and the actions that already completed can still be undone.
    """

    def perform(engine: "Engine") -> ActionResult:
        results: list[ActionResult] = []
        problem, changed = "", 0
        for action in actions:
            try:
                results.append(action.perform(engine))
            except ChangedMeanwhileError:
                changed += 1
            except StoreError as error:
                if not results:
                    raise
                problem = f"; {error.message}"
                break
        message = f"{verb} {len(results)} of {pluralize(len(actions), 'key')}"
        if changed:
            message += f"; skipped {changed} that changed in the meantime"
        undos = [result.undo for result in results if result.undo is not None]
        undo = _batch(undos, "restored the siblings of") if undos else None
        is_final = not undos and any(result.irreversible_reason for result in results)
        return ActionResult(message + problem, undo, _TYPED_IS_FINAL if is_final else "")

    return Action((), perform, preview=tuple(preview), parts=tuple(actions))


def _resolve_command(conflict: KeyConflict, rule: str, value: str) -> tuple[str, ...]:
    if value == "-":  # `--value -` would read standard input.
        rule, value = "--merge", "printf %s -"
    return command_arguments("resolve", [conflict.key], [rule, value])


def _resolution_action(
    conflict: KeyConflict,
    words: tuple[str, ...],
    choice: Dot | MergeFunction,
    preview: Sequence[str] = (),
) -> Action:
    dots = [version.dot for version in conflict.versions]
    key = abbreviate(conflict.key)

    def perform(engine: "Engine") -> ActionResult:
        resolution = resolve_siblings(engine, conflict.key, dots, choice)

        def undo(engine: "Engine") -> ActionResult:
            restore_siblings(engine, conflict.key, resolution)
            return ActionResult(f"restored {len(resolution.replaced)} siblings of {key}")

        holders = ", ".join(resolution.result.acked)
        message = f"resolved the siblings of {key} (acknowledged by {holders})"
        if not resolution.replaced:
            return ActionResult(message, irreversible_reason=_TYPED_IS_FINAL)
        return ActionResult(message, Action((), undo))  # No command is equivalent to the undo.

    return Action(words, perform, preview=tuple(preview))
