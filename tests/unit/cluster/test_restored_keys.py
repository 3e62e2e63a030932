"""The list of the linearizable keys that were restored from an entry in `lost+found`."""

from pathlib import Path

from kvctl.cluster.lost_found.restored_keys import add_restored_key, read_restored_keys
from kvctl_node.storage.lost_found import LostFound


def test_restored_keys_of_0_10_0_date_from_just_after_their_entry(tmp_path: Path) -> None:
    found = LostFound(tmp_path)
    path = found.add("n1", "why", may_be_last_copy=True)
    (path / "restored-keys").write_bytes(b"61\n\xff torn\n")
    add_restored_key([path], b"b", 5)
    [entry] = found.entries()
    assert read_restored_keys(entry) == {b"a": entry.note.at_ms + 1, b"b": 5}
