"""Bootstrap and rebuild: catching up on ranges in which this node may be missing data.

A node bootstraps a range that it gains, and rebuilds a range after losing data. Until it has caught
up, it may lack acknowledged writes. It still accepts and sends records, but it is not
authoritative: a missing key does not prove that the key is absent, and its responses do not count
toward R. Status output and peer messages call such a partition `unproven`.

* `streaming_tracker`: tracks which partitions need streaming and when they have caught up.
* `streaming_progress`: reports this node's progress on a membership change.
* `sstable_quarantine`: holds a corrupt SSTable until its partitions can be rebuilt.
* `stale_disk_check`: removes keys from a restored disk that have since been deleted and reaped.
  `witness_roster` chooses the peers that it asks, `witness` is their side of it, and `verdicts`
  holds the rules that decide on each record.

These components report to `replica.authority`, which lists every reason why a replica is not
authoritative and holds the resulting state.
"""
