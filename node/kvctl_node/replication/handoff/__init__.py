"""Hinted handoff and the cleanup of records that belong on other nodes (Dynamo §4.6).

* `hinted_handoff`: stores hints, schedules their delivery, and retries until it succeeds.
* `hint_targets`: chooses the targets of a hint, including during ownership changes.
* `hint_queue`: the in-memory state for one target, which is a node or a data center.
* `stray_cleanup`: hands off and drops the records that a node holds but does not own,
  after an ownership change or a hint delivery.
"""
