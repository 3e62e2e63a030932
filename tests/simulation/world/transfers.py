"""Scans, backups, restores and loads, run by the same code as the CLI's commands."""

import random
from collections.abc import Iterable, Iterator
from pathlib import Path
from tempfile import mkdtemp
from typing import TYPE_CHECKING

from kvctl.client import Client
from kvctl.client.scans import ScanGaps
from kvctl.extensions.simulated_cluster.hosts import WALL_START_MS
from kvctl.transfer.backup import overlapping_read_quorum, read_manifest, write_backup
from kvctl.transfer.formats.reader_types import InputEntry, LoadedRecord
from kvctl.transfer.restore import Restorer
from kvctl.transfer.writes.load_tally import LoadTally
from kvctl.transfer.writes.loader import Loader
from kvctl_node.causality.crdt import total_of
from kvctl_node.causality.dvvset import ValueType
from kvctl_node.protocol.client_messages import ScanDone
from tests.simulation.options import CLUSTER_ID, Transfer
from tests.simulation.world.keys import Kind, kind_of
from tests.simulation.world.oracle import decode_cached
from tests.simulation.world.scan_oracle import ScanOracle
from tests.simulation.world.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

Dump = dict[bytes, set[tuple[str, bytes | int, int | None]]]
"""The (type, content, expiry) of each value, set element and counter total, by key."""
LASTING_MS = WALL_START_MS + 365 * 86_400_000
"""A time that no clock reaches. A dump omits the versions that expire before it."""


def dump_of(entries: Iterable[tuple[bytes, bytes]]) -> Dump:
    """Return the lasting data in (key, content) pairs, without using the backup format."""
    dump: Dump = {}
    for key, content in entries:
        siblings = decode_cached(content).siblings if content else ()
        for sibling in siblings:
            value, expires_ms = sibling.value, sibling.expires_ms
            if value is None or (expires_ms or LASTING_MS) < LASTING_MS:
                continue
            if sibling.type is ValueType.COUNTER:
                value = total_of([other for other in siblings if other.expires_ms == expires_ms])
            dump.setdefault(key, set()).add((sibling.type.name.lower(), value, expires_ms))
    return dump


def run_transfer(
    transfer: Transfer,
    world: Simulation,
    client: Client,
    rng: random.Random,
    values: Iterator[bytes],
) -> None:
    """Run one transfer. `values` supplies unique values for a load."""
    world.record_step(f"# {transfer.name.lower()}")
    if transfer is Transfer.SCAN:
        scan(world, client, rng)
    elif transfer is Transfer.LOAD:
        kinds = (Kind.PLAIN, Kind.MIXED, Kind.REGISTER)
        keys = [key for key in world.all_keys() if kind_of(key) in kinds]
        load(client, [draw_record(rng.choice(keys), rng, values) for _ in keys[:4]])
    elif transfer is Transfer.BACKUP or not world.backups:
        back_up(world, client)
    else:
        Restorer(client, _ignore).restore(rng.choice(list(world.backups)), replace=True)


def scan(world: Simulation, client: Client, rng: random.Random) -> None:
    """Run and check a scan with random options."""
    r, prefix = rng.randint(1, world.config.quorum.n), rng.choice([b"", b"", Kind.PLAIN.value])
    gaps, conflicts_only = rng.choice([None, ScanGaps()]), rng.random() < 0.2
    oracle = ScanOracle(world, r, prefix)
    results = client.scan(
        prefix, r=r, gaps=gaps, conflicts_only=conflicts_only, keys_only=rng.random() < 0.3
    )
    entries = [(result.key, result._content) for result in results]
    skipped = range(world.config.partitions) if conflicts_only else gaps.ranges if gaps else ()
    oracle.check(entries, skipped)


def back_up(world: Simulation, client: Client) -> None:
    """Write and check a backup, and offer it to later restores."""
    r, directory = overlapping_read_quorum(world.config.quorum), Path(mkdtemp(dir=world.scratch))
    oracle, earlier = ScanOracle(world, r, is_backup=True), len(client.remembered)
    write_backup(client, CLUSTER_ID, directory, r=r)
    replies = [pending.reply for pending in client.remembered[earlier:]]
    entries = [entry for page in replies if isinstance(page, ScanDone) for entry in page.entries]
    oracle.check(entries)
    if (saved := read_manifest(directory).keys) != len(entries):
        raise Violation(34, b"", f"a backup saved {saved} of the {len(entries)} keys that it read")
    if entries:
        world.backups[directory] = dump_of(entries)


def load(client: Client, records: Iterable[LoadedRecord]) -> None:
    entries = (InputEntry(line, 0, record) for line, record in enumerate(records, 1))
    Loader(LoadTally(), in_flight=client.usual_in_flight).load(client, entries, _ignore)


def draw_record(key: bytes, rng: random.Random, values: Iterator[bytes]) -> LoadedRecord:
    """Return a record that the key can hold: values, or a counter or a set for a mixed key."""
    kind, name = kind_of(key), key.decode()
    versions = tuple(next(values) for _ in range(1 if kind is Kind.REGISTER else rng.randint(1, 2)))
    if kind is not Kind.MIXED:
        return LoadedRecord(name, versions)
    if rng.random() < 0.5:
        return LoadedRecord(name, (b"%d" % rng.randrange(100),), types=(ValueType.COUNTER,))
    return LoadedRecord(name, versions, types=(ValueType.SET,) * len(versions))


def _ignore(*_: object) -> None:
    """Discard a progress report. The oracle sees the outcome of every request."""
