"""The action that adds sample keys, for a user whose Merkle trees are almost empty."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.actions.action import Action, ActionResult
from kvctl.dashboard.actions.key_requests import connect
from kvctl.text.plural import pluralize
from kvctl_node.errors import IndeterminateError, StoreError

if TYPE_CHECKING:
    from kvctl.engine.base import Engine

SAMPLE_KEYS = tuple(f"sample:{number}" for number in range(1, 101))
SAMPLE_VALUE = b"sample value"
FEW_KEYS = 24
"""The number of keys on a node below which its tree hardly branches."""


def has_few_keys(view: ClusterView) -> bool:
    """Return True if some nodes respond, and all of those have too few keys to fill a tree."""
    counts = [node.snapshot.keys for node in view.nodes.values() if node.answers]
    return bool(counts) and max(counts) < FEW_KEYS


def add_sample_keys() -> Action:
    """Build an action that writes those of `SAMPLE_KEYS` that do not exist."""

    def perform(engine: "Engine") -> ActionResult:
        added: list[str] = []
        with connect(engine) as client:
            for key in SAMPLE_KEYS:
                is_absent = False
                try:
                    current = client.get(key)
                    if is_absent := not current.found:
                        client.put(key, SAMPLE_VALUE, context=current.context)
                        added.append(key)
                except StoreError as error:
                    may_exist = is_absent and isinstance(error, IndeterminateError)
                    if not (added or may_exist):
                        raise
                    return _partial_result(added, [key] if may_exist else [], error)
        if not added:
            return ActionResult("the sample keys already exist")
        return ActionResult(
            f"added {pluralize(len(added), 'key')}, such as {added[0]}", _delete_samples(added)
        )

    return Action((), perform)


def _partial_result(added: list[str], uncertain: list[str], error: StoreError) -> ActionResult:
    """Report the keys that were written before `error`. The undo also covers the uncertain ones."""
    message = f"added {pluralize(len(added), 'sample key')}"
    if uncertain:
        message += f" (and possibly {len(uncertain)} more)"
    return ActionResult(message, _delete_samples([*added, *uncertain]), error=error)


def _delete_samples(keys: Sequence[str]) -> Action:
    def perform(engine: "Engine") -> ActionResult:
        deleted = changed = 0
        with connect(engine) as client:
            for key in keys:
                current = client.get(key)
                if [version.value for version in current.siblings] == [SAMPLE_VALUE]:
                    client.delete(key, context=current.context)
                    deleted += 1
                elif current.found:
                    changed += 1
        note = f", and left {changed} that had changed" if changed else ""
        return ActionResult(f"deleted {pluralize(deleted, 'sample key')}{note}")

    return Action((), perform)
