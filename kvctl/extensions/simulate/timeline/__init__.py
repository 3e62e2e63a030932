"""The record of a run, which a report shows and a replay must repeat.

* `events`: its rows, and the selection of those that explain a failure.
* `locations`: the application's line for each row.
* `summaries`: short descriptions of values and results.
* `time_ordered_ids`: the IDs that may differ on replay.
"""
