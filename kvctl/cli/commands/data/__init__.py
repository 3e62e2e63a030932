"""Commands on keys.

* `get`, `scan`, and `writes`: put and del. `versions` says what a key holds, why a read returned
  that, and what a write left. `request_trace` is what `--trace` does.
* `conflicts`: lists siblings and settles them. `partial_scans` is the `--partial` option that it
  shares with `scan`.
* `transfer`: load and dump. `backup`: a whole cluster in a directory, and back. `records` has what
  they share.
"""
