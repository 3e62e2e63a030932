"""Helpers that inspect the disks of simulated nodes, and make them fail for a while."""


def primary_records(cluster, key):
    """Return the encoded record for a key on each primary replica, whether running or not."""
    encoded = key.encode()
    partition = cluster.ring.partition_of(encoded)
    records = {}
    for name in cluster.ring.owners_of(partition):
        record = cluster.hosts[name].storage.get(partition, encoded)
        records[name] = None if record is None else record.content
    return records


def is_corrupt(storage, position):
    """Return True if reading the committed record would raise `CorruptRecordError`."""
    return position in storage._corrupt


def fail_reads(storage):
    """Make the committed records unreadable until `recover_reads`, as an I/O error would."""
    storage._recoverable |= storage._committed.keys() - storage._corrupt
    storage._corrupt |= storage._recoverable


def recover_reads(storage):
    """End `fail_reads`, like a rewrite that finds an SSTable intact."""
    storage._corrupt -= storage._recoverable
    storage._recoverable.clear()


def power_off_without_fsync(cluster, name):
    """Cut the power of a node that ran with `durability = "os"`, so that it must rebuild."""
    storage = cluster.hosts[name].storage
    storage.set_metadata("durability", b"os")
    storage.commit()
    cluster.power_off(name)
