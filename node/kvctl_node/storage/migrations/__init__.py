"""Data formats: how a store that an earlier version wrote becomes one of the present format.

| format | written by | what came with the next |
|---|---|---|
| 4 | kvctl 0.1.0 | attempts and bases of requests, another disk mark (`from_4`) |
| 5 | kvctl 0.2.0 | a hint is a note in the record of its key (`old_hints`) |
| 6 | kvctl 0.3.0 and later | |

`conversion` takes a stopped node's directory to the present format in one step. It is tested with
stores that the earlier versions wrote (`tests/unit/node/storage/test_migrations.py`).

**The step is safe at any moment.** It writes new tables beside the old ones, under names that
nothing lists. Then a single transaction makes the database one of the present format, which lists
the new tables. Killed before it, the directory still has the old format, and the next attempt
starts over. Killed after it, only files are left that nothing lists, and the node removes those
when it starts.
"""

FORMAT_VERSION = 6
"""The present one."""
