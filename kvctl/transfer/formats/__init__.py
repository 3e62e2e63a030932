"""The file formats that `load` reads and `dump` writes. Nothing here sends a request.

* `input_stream` reads a file or pipe as UTF-8, decompressing gzip, and `format_detection` picks the
  reader for its content. Every reader yields the types in `reader_types`. `key_template` builds a
  key from the fields of an object or the cells of a row. `record_attributes` applies the fields
  that describe its value, with `expiry_fields` for its expiry.
* `json_input` chooses among the JSON formats: `jsonl` (kvctl's own records), `json_objects`
  (`--key`, looked up by `json_path`), `json_map` (one object of keys and values), `json_tables`
  (pandas) and `etcd_consul_input` (etcd and Consul). `dynamodb_items` unwraps DynamoDB's types.
* `csv_input` reads tables, whose rows come from `quoting` (CSV and TSV, with `cassandra_csv` for
  cqlsh and DSBulk) or `text_table` (drawn with rules, and cut by `table_cells`). `csv_layout` finds
  the header and columns. `quoting_doubts` rejects the rows that have a second reading, and
  `csv_dump` defines the CSV that `dump` writes.
"""
