"""Deletion of the keys that benchmarks wrote, without touching a user's keys under `bench/`.

A key's name does not prove that a benchmark wrote it, because a user's `bench/2025/10/17` also has
the form `bench/RUN/CLIENT/INDEX`. The value must also be one that a benchmark writes to that key.

A counter has no room for a checksum. Before a client creates its counters, it therefore writes a
marker key with a checksum next to them. A cleanup deletes only counters that have a marker, and
deletes the markers last, so that it can be repeated if it fails halfway.

The keys of a run that is still in progress are deleted only if the user names that run.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache
from random import SystemRandom
from typing import Protocol

from kvctl.bench.bulk_writes import write_all
from kvctl.bench.run_lock import is_running
from kvctl.bench.workload import COUNTERS_MARKER, KEY_PREFIX, PADDING, VALUE_BYTES_MIN, key_checksum
from kvctl.client import Client, GetResult
from kvctl.client.batch_protocols import BatchClient, KeyRecord
from kvctl.client.operations import WriteOptions
from kvctl.client.scans import ScanGaps
from kvctl.errors import ClusterUnreachableError
from kvctl.processes.polling import poll
from kvctl.transfer.writes.bulk_delete import context_for_delete
from kvctl_node.errors import InvalidRequestError, StoreError, UnavailableError

_KEY = re.compile(
    KEY_PREFIX.encode() + rb"[0-9a-f]{1,8}/[1-9][0-9]*/"
    rb"(?:(?P<blind>b?)(?:0|[1-9][0-9]*)|%s)" % COUNTERS_MARKER
)
HINT_WAIT_S_MAX = 5.0
_POLL_INTERVAL_S = 0.1
_STATUS_TIMEOUT_S = 1.0


class CleanupClient(BatchClient, Protocol):
    """Any `KeyValueClient`, or the client of an external store."""

    def scan(self, prefix: str, *, keys_only: bool = False) -> Iterable[KeyRecord]: ...


def new_run_id() -> int:
    """Return a random run ID."""
    return SystemRandom().getrandbits(32)


def parse_run_id(text: str) -> int:
    """Parse a run ID as it appears in a key, or raise `InvalidRequestError`."""
    if not re.fullmatch("[0-9a-f]{1,8}", text):
        raise InvalidRequestError(
            f"invalid run ID {text!r}",
            hint=f"use the hexadecimal number that follows `{KEY_PREFIX}` in the run's keys",
        )
    return int(text, 16)


def remove_keys(
    client: CleanupClient,
    run: int | None = None,
    *,
    check_values: bool = False,
    written: int | None = None,
    on_running: Callable[[list[str]], None] = lambda runs: None,
) -> int:
    """Delete the keys of one run, or of all runs if `run` is None, and return their number.

    Set `check_values` if the user has supplied `run`, which may then match the user's own keys.
    `on_running` receives the IDs of the runs that keep their keys because they are in progress.
    `written` is the number of keys that `run` wrote, if it is known.

    Raise the error of the first delete that failed. A run's own cleanup also searches the ranges
    that have no read quorum, and then raises `UnavailableError` unless it found all `written` keys.
    """
    prefix = KEY_PREFIX if run is None else f"{KEY_PREFIX}{run:x}/"
    if isinstance(client, Client):
        _wait_for_hints(client)
    gaps = ScanGaps()
    records: Iterable[KeyRecord]
    if run is None or check_values:
        records = _benchmark_records(client.scan(prefix))
    elif isinstance(client, Client):
        records = client.scan(prefix, keys_only=True, gaps=gaps)
    else:
        records = client.scan(prefix, keys_only=True)
    if run is None:
        records = _without_running(records, on_running)
    options = {record.key: _delete_options(client, record) for record in records}
    _delete(client, [key for key in options if key != _marker_of(key)], options)
    _delete(client, [key for key in options if key == _marker_of(key)], options)
    if gaps and len(options) != written:
        raise UnavailableError(str(gaps))
    return len(options)


def _without_running(
    records: Iterable[KeyRecord], on_running: Callable[[list[str]], None]
) -> Iterator[KeyRecord]:
    has_lock = cache(is_running)
    running = set()
    for record in records:
        run = record.text.split("/")[1]
        if has_lock(int(run, 16)):
            running.add(run)
        else:
            yield record
    if running:
        on_running(sorted(running))


def _wait_for_hints(client: Client) -> None:
    """Wait briefly for pending hints, unless they are on hold or a node does not respond.

    Just after a heal, a scan skips a node that is still marked down, and misses its writes.
    """
    with suppress(UnavailableError, ClusterUnreachableError):
        members = client.describe().members
        for _ in poll(HINT_WAIT_S_MAX, every_s=_POLL_INTERVAL_S):
            statuses = [client.status(node, timeout_s=_STATUS_TIMEOUT_S) for node in members]
            if not any(status.hints and not status.hints_held for status in statuses):
                return


def _delete_options(client: CleanupClient, record: KeyRecord) -> WriteOptions:
    """Return the options for deleting a scanned key. Only the built-in engine has contexts."""
    if isinstance(client, Client) and isinstance(record, GetResult):
        return {"context": context_for_delete(record)}
    return {}


def _delete(
    client: BatchClient, keys: Sequence[bytes], options: Mapping[bytes, WriteOptions]
) -> None:
    def delete_round(round_keys: Sequence[bytes]) -> dict[bytes, StoreError]:
        with client.batch(raise_errors=False) as batch:
            deletes = {key: batch.delete(key, **options[key]) for key in round_keys}
        return {key: delete.error for key, delete in deletes.items() if delete.error is not None}

    if error := write_all(keys, delete_round):
        raise error


def _benchmark_records(records: Iterable[KeyRecord]) -> Iterator[KeyRecord]:
    counters, markers = [], set()
    for record in records:
        name = _KEY.fullmatch(record.key)
        if name is None:
            continue
        if isinstance(record, GetResult) and record.type not in ("value", "counter"):
            continue
        values = [value for value in record.values or () if value is not None]
        if values and all(_is_benchmark_value(name, value) for value in values):
            if record.key == _marker_of(record.key):
                markers.add(record.key)
            yield record
        elif not name["blind"] and _is_counter(record):
            counters.append(record)
    yield from (record for record in counters if _marker_of(record.key) in markers)


def _marker_of(key: bytes) -> bytes:
    """Return the marker key of the client that owns `key`."""
    return key.rpartition(b"/")[0] + b"/" + COUNTERS_MARKER


def _is_counter(record: KeyRecord) -> bool:
    """Return True for a counter, or for an integer in a linearizable key, which `incr` writes."""
    if not isinstance(record, GetResult):
        return False
    if record.type == "counter":
        return True
    is_linearizable = bool(record.revision)
    return is_linearizable and (record.value or b"").isdigit()


def _is_benchmark_value(name: re.Match[bytes], value: bytes) -> bool:
    checksum, padding = value[4:VALUE_BYTES_MIN], value[VALUE_BYTES_MIN:]
    expected = bytes(4) if name["blind"] else key_checksum(name[0])
    return checksum == expected and not padding.strip(PADDING)
