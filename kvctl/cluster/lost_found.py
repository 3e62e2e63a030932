"""What kvctl reports about a cluster's `lost+found`, and how it gets records back from there.

`doctor --fix` extracts an entry's records into a file for `kvctl load`. That command overwrites, so
the file leaves out every key that the cluster already has, or has written since.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from kvctl.client import Client, GetResult, connect
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.inventory import Diagnosis
from kvctl.text.escaping import shell_quote
from kvctl.text.plural import pluralize
from kvctl.transfer.token_sort import bounded_groups
from kvctl_node.causality.context_token import decode_token, token_from_text
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.causality.register import is_proposal, to_proposal
from kvctl_node.config.node_layout import DATABASE_FILE
from kvctl_node.ports import StoredEntry
from kvctl_node.replication.replica.gc_marks import newest_stamp_ms
from kvctl_node.storage.damaged_store import DamagedStore
from kvctl_node.storage.disk import durable_file
from kvctl_node.storage.disk.access import translate_os_error
from kvctl_node.storage.load_format import encode_line
from kvctl_node.storage.lost_found import RECORDS_FILE, Entry, LostFound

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
    tool, records = f"kvctl -c {state.config.name}", path / RECORDS_FILE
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
    if count := _count_lines(records):
        advice = (
            f"run `{tool} load {shell_quote(str(records))}` to restore "
            f"{pluralize(count, 'record')}, which overwrites these keys and may bring back deleted "
            "ones"
        )
    else:
        advice = (
            "the cluster had every readable record" if records.exists() else "nothing was saved"
        )
        advice += ", so restore any missing keys from a backup" if note.may_be_last_copy else ""
    yield diagnosis(f"{advice}; run `rm -r {shell_quote(str(path))}` to dismiss this")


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
    """Write the entry's `records.jsonl`. Raises `StoreError` or `OSError`."""
    source = next((path.parent for path in entry.rglob(f"{DATABASE_FILE}*")), entry)
    draft = entry / f".{RECORDS_FILE}"
    with (
        connect(state.config.name, home=state.directory.home) as client,
        DamagedStore(source) as store,
        draft.open("wb") as file,
    ):
        missing = _missing_records(client, state.config.cluster_id, store.records())
        file.writelines(map(encode_line, missing))
    durable_file.sync_file(draft)
    durable_file.rename(draft, entry / RECORDS_FILE)


def _missing_records(
    client: Client, cluster_id: str, entries: Iterator[StoredEntry]
) -> Iterator[StoredEntry]:
    for group in bounded_groups(entries, _BATCH_KEYS, lambda entry: len(entry.record.content)):
        with client.batch() as batch:
            reads = [batch.get(entry.key) for entry in group]
        for entry, read in zip(group, reads, strict=True):
            if _is_missing(entry, read.result(), cluster_id):
                yield entry


def _is_missing(entry: StoredEntry, current: GetResult, cluster_id: str) -> bool:
    """Return True if the cluster has neither seen a record nor written its key later."""
    stored = decode_object(entry.record.content)
    if is_proposal(stored):
        stored = to_proposal(stored).client_view()
    seen = decode_token(token_from_text(current.context), cluster_id=cluster_id, key=entry.key)
    is_seen = all(seen.covers(*sibling.dot) for sibling in stored.siblings)
    return not is_seen and newest_stamp_ms(seen) <= newest_stamp_ms(stored.context)
