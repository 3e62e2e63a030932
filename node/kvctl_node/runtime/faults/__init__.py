"""Fault injection for a node's links, clock and disk.

* `link_faults`: decides, without any I/O, what happens to each message on a link, and to
  the data on a client's TCP stream.
* `link_delays`: queues the frames that a delay fault holds back.
* `shared_counts`: counts the messages of a `--first` fault on client links across processes.
* `fault_control`: sets, removes, persists and expires faults.
* `host_faults`: injects clock offsets, slow commits, a full disk and crashes.
"""
