"""Migration of data directories written by earlier releases to the current data format.

| Format | Written by | Changes in the next format |
|---|---|---|
| 4 | kvctl 0.1.0 | request attempt numbers and bases, and a new commit marker (`v4`) |
| 5 | kvctl 0.2.0 | hints are stored in the record of their key (`v5_hints`) |
| 6 | kvctl 0.3.0 | versions can expire (`kvctl_node.causality.expiry`) |
| 7 | kvctl 0.4.0 | versions can belong to a counter or a set (`kvctl_node.causality.crdt`) |
| 8 | kvctl 0.5.0 and later | |

Data of formats 6 and 7 is valid in the current format, so a node opens it directly and raises the
format number in its first commit, before it can receive a newer kind of version. From then on,
earlier releases refuse the directory. Older formats must be rewritten.

`runner` migrates a stopped node's directory to the current format in one step. It is tested with
data that the earlier releases wrote (`tests/unit/node/storage/test_migrations.py`).

**A migration can be interrupted at any point.** It writes new SSTables next to the old ones, under
names that the manifest does not list. A single transaction then switches the database to the
current format and to the new SSTables. If the process is killed before that transaction commits,
the directory keeps its old format and the next attempt starts over. If it is killed afterward, only
unlisted files are left, and the node sets them aside at startup.
"""

FORMAT_VERSION = 8
"""The data format that this release writes."""
READABLE_FORMATS = (6, 7, FORMAT_VERSION)
"""The data formats that a node opens without a migration."""
