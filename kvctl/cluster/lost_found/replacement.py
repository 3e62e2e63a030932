"""The write that restores a key.

It supersedes the versions that were just read, so a concurrent write survives. Its context also
covers the saved dots, which marks them as seen for the next run and after the next loss.
"""

from collections import Counter

from kvctl.cluster.lost_found.merging import Saved
from kvctl.transfer.formats.jsonl import parse_record
from kvctl.transfer.formats.reader_types import LoadedRecord
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.crdt import RESTORED
from kvctl_node.causality.dvvset import Sibling, StoredObject, ValueType
from kvctl_node.storage.load_format import encode_line


def replacement(saved: Saved, current: StoredObject) -> tuple[LoadedRecord, CausalContext]:
    """Return the versions that bring a key up to date, and the context to write them with.

    Versions that the cluster already has are left alone. If they were written again, a concurrent
    increment would add its subtotal twice, and a concurrent overwrite or removal would be undone.
    Loaded subtotals are replaced, because two loads with equal totals count as one.
    """
    context = saved.stored.context
    saved_parts = set(saved.stored.siblings)
    current_parts = set(current.siblings)
    kept = {part for part in saved_parts & current_parts if not _is_loaded_subtotal(part)}
    replaced = (saved_parts | current_parts) - kept

    # The saved context covers the kept versions too, so their actors are taken out of it. The
    # replaced versions are then added one dot at a time, in case they have one of those actors.
    stamps_ms = {actor: at_ms for actor, _, at_ms in (*context.vector, *context.detached)}
    replaced_dots = tuple((*part.dot, stamps_ms[part.actor]) for part in replaced)
    kept_actors = {part.actor for part in kept}
    seen = context.without(kept_actors).union(CausalContext((), replaced_dots))

    added = tuple(part for part in saved.stored.siblings if part not in kept)
    return to_record(saved.key, StoredObject(context, added)), seen


def _is_loaded_subtotal(part: Sibling) -> bool:
    return part.type is ValueType.COUNTER and RESTORED in part.actor


def has_new_sibling(saved: Saved, after: StoredObject) -> bool:
    """Return True if a restored key has a conflict that involves a version that was not saved."""

    def versions(stored: StoredObject) -> Counter[object]:
        """Count values by content, but counters and sets by type, because those merge."""
        return Counter(version.type or version.value for version in stored.versions)

    return len(after.versions) > 1 and bool(versions(after) - versions(saved.stored))


def to_record(key: bytes, stored: StoredObject) -> LoadedRecord:
    """Return an object's versions as `kvctl load` would write them."""
    line = encode_line(key, stored)
    return parse_record(line) if line else LoadedRecord(key.decode(errors="replace"), ())
