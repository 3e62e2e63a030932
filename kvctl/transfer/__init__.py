"""Import, export, backup and restore of records.

* `input_stream` reads a file or pipe as UTF-8, and `format_detection` picks the reader for its
  content. Every reader yields the types in `reader_types`.
* `json_input` chooses among the JSON formats: `jsonl` (kvctl's own records), `json_objects`
  (`--key`), `json_map` (one object of keys and values) and `etcd_consul_input` (etcd and Consul).
* `csv_input` reads CSV and TSV, `csv_layout` finds the header and columns, and `csv_dump` defines
  the CSV that `dump` writes.
* `token_sort` sorts a file's records by token. `loader` submits them and counts the outcomes.
* `backup` writes all records to a directory and restores them.
"""
