"""The records, history and conflicts of individual keys.

* `key_history`: the writes that led to the current state of a key, which `history_text` describes.
  `write_clock` says which writes one of them had seen, and `log_gaps` says why some can be missing.
  `key_log` selects a key's events from those of all nodes, and `logged_writes` the writes of many
  keys.
* `version_clocks`: the entries that make the clocks of siblings conflict.
* `lost_writes`: the acknowledged writes that no node has any longer.
* `typed_values`: how the parts of a counter or a set combine.
* `stored_records`: a record as one node stores it. `copy_table` compares a key's records,
  and `key_verdict` sums up that comparison.
* `hinted_keys`: the keys in one hint queue.
* `divergent_keys`: the keys whose concurrent versions have not met. `record_sweep` reads the
  records, and `key_conflict` converts the versions for display.
"""
