"""Import, export, backup and restore of records.

* `input_stream` reads a file or pipe as UTF-8, decompressing gzip, and `format_detection` picks the
  reader for its content. Every reader yields the types in `reader_types`. `key_template` builds a
  key from the fields of an object or the cells of a row.
* `json_input` chooses among the JSON formats: `jsonl` (kvctl's own records), `json_objects`
  (`--key`, looked up by `json_path`), `json_map` (one object of keys and values), `json_tables`
  (pandas) and `etcd_consul_input` (etcd and Consul).
* `csv_input` reads tables, whose rows come from `quoting` (CSV and TSV, with `cassandra_csv` for
  cqlsh and DSBulk) or `text_table` (drawn with rules). `csv_layout` finds the header and columns.
  `csv_dump` defines the CSV that `dump` writes.
* `token_sort` sorts a file's records by token. `loader` reads them, `record_queue` orders those
  of each key, and `record_writer` sends and repeats the requests that `record_writes` builds.
  `typed_records` has the rules for counters, sets and linearizable keys.
  `unknown_attempt` describes a request that a retry has to replace.
* `load_tally` counts the outcomes, with the help of `repeated_keys`. `outage` decides when a load
  gives up.
* `bulk_delete` deletes the keys of a scan. `backpressure` repeats the writes of a load, a restore
  or a deletion that failed because of a flush backlog.
* `backup` writes all records to a directory, and `restore` loads them back.
"""
