"""What kvctl reports about a cluster's `lost+found`, and how it gets records back from there.

`doctor --fix` extracts an entry's records into a file for `kvctl load`. That command overwrites, so
the file leaves out what the cluster has already seen, and a record that would overwrite a version
unknown to it goes to a second file.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from kvctl.client import Client, connect
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.inventory import Diagnosis
from kvctl.text.escaping import shell_quote
from kvctl.text.plural import pluralize
from kvctl.transfer.token_sort import bounded_groups
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.context_token import decode_token, token_from_text
from kvctl_node.causality.dvvset import StoredObject, decode_object
from kvctl_node.causality.register import is_proposal, to_proposal
from kvctl_node.config.node_layout import DATABASE_FILE, LOST_FOUND_RECORDS
from kvctl_node.ports import StoredEntry
from kvctl_node.replication.replica.gc_marks import newest_stamp_ms
from kvctl_node.storage.damaged_store import DamagedStore
from kvctl_node.storage.disk import durable_file
from kvctl_node.storage.disk.access import translate_os_error
from kvctl_node.storage.load_format import encode_line
from kvctl_node.storage.lost_found import Entry, LostFound

CONFLICTS_FILE = "conflicts.jsonl"
_BATCH_KEYS = 512


def lost_found_diagnoses(state: LockedState, *, is_running: bool) -> Iterator[Diagnosis]:
    """Report each entry. Only one that may be the last copy counts as a problem."""
    lost_found = LostFound(state.directory.path)
    try:
        for entry in lost_found.entries():
            yield from _entry_diagnoses(state, entry, is_running)
    except OSError as error:
        denied = translate_os_error(error, lost_found.path)
        yield Diagnosis("inaccessible", state.config.name, denied.message, denied.hint)


def _entry_diagnoses(state: LockedState, entry: Entry, is_running: bool) -> Iterator[Diagnosis]:
    path, note = entry
    tool, records = f"kvctl -c {state.config.name}", path / LOST_FOUND_RECORDS
    diagnosis = partial(
        Diagnosis,
        "lost_found",
        note.node or state.config.name,
        f"{_describe(entry)} ({path})",
        informational=not note.may_be_last_copy,
    )
    if note.awaits_rebuild and not is_running:
        yield diagnosis(f"run `{tool} up`, so that the node can rebuild from any other replicas")
        return
    if not records.exists() and any(path.rglob("*.sqlite*")):
        if not is_running:
            yield diagnosis(f"run `{tool} up` and then `kvctl doctor --fix` to extract its records")
            return
        advice = "extract the readable records that the cluster lacks, ready for `kvctl load`"
        yield diagnosis(advice, partial(_extract_records, state, path))
        if not records.exists():
            return
    steps = []
    if count := _count_lines(records):
        steps.append(
            f"run `{tool} load {shell_quote(str(records))}` once to restore "
            f"{pluralize(count, 'record')} (this overwrites later writes to these keys, and may "
            "bring back deleted ones)"
        )
    if count := _count_lines(path / CONFLICTS_FILE):
        steps.append(
            f"merge {pluralize(count, 'record')} from {path / CONFLICTS_FILE} by hand, because the "
            "cluster has other writes to these keys"
        )
    if not steps:
        saved = "the cluster had every readable record" if records.exists() else "nothing was saved"
        backup = ", so restore any missing keys from a backup" if note.may_be_last_copy else ""
        steps.append(saved + backup)
    yield diagnosis("; ".join([*steps, f"run `rm -r {shell_quote(str(path))}` to dismiss this"]))


def _describe(entry: Entry) -> str:
    note = entry.note
    when = time.strftime(" on %Y-%m-%d at %H:%M", time.localtime(note.at_ms / 1000))
    subject = f"{note.node}{when}" if note.node else "lost+found"
    if note.awaits_rebuild:
        outcome = "its rebuild has yet to show whether other replicas have the data"
    elif note.may_be_last_copy:
        outcome = "no other replica is known to have the data"
    else:
        outcome = "no data is known to be missing, and the entry will expire"
    return f"{subject}: {note.reason}; {outcome}"


def _count_lines(path: Path) -> int:
    try:
        with path.open("rb") as file:
            return sum(1 for _ in file)
    except FileNotFoundError:
        return 0


def _extract_records(state: LockedState, entry: Path) -> None:
    """Write the entry's two files of records. Raises `StoreError` or `OSError`."""
    source = next((path.parent for path in entry.rglob(f"{DATABASE_FILE}*")), entry)
    draft = entry / f".{LOST_FOUND_RECORDS}"
    with (
        connect(state.config.name, home=state.directory.home) as client,
        DamagedStore(source) as store,
        draft.open("wb") as records,
        (entry / CONFLICTS_FILE).open("wb") as conflicts,
    ):
        for saved, current in _with_contexts(client, state.config.cluster_id, store.records()):
            stored = decode_object(saved.record.content)
            if not _has_seen(current, stored):
                file = records if _supersedes(stored, current) else conflicts
                file.write(encode_line(saved))
    for path in (draft, entry / CONFLICTS_FILE):
        durable_file.sync_file(path)
    durable_file.rename(draft, entry / LOST_FOUND_RECORDS)


def _with_contexts(
    client: Client, cluster_id: str, entries: Iterator[StoredEntry]
) -> Iterator[tuple[StoredEntry, CausalContext]]:
    """Pair each record with the causal context that its key has in the cluster."""
    for group in bounded_groups(entries, _BATCH_KEYS, lambda entry: len(entry.record.content)):
        with client.batch() as batch:
            reads = [batch.get(entry.key) for entry in group]
        for entry, read in zip(group, reads, strict=True):
            token = token_from_text(read.result().context)
            yield entry, decode_token(token, cluster_id=cluster_id, key=entry.key)


def _has_seen(current: CausalContext, stored: StoredObject) -> bool:
    if is_proposal(stored):  # After a loss, a higher revision may not have seen a lower one.
        return current == to_proposal(stored).client_view().context
    return all(current.covers(*sibling.dot) for sibling in stored.siblings)


def _supersedes(stored: StoredObject, current: CausalContext) -> bool:
    """Return True if a record has seen every write to its key that the cluster knows of."""
    if is_proposal(stored) and newest_stamp_ms(current) > newest_stamp_ms(stored.context):
        return False
    entries = (*current.vector, *current.detached)
    return all(stored.context.covers(actor, counter) for actor, counter, _ in entries)
