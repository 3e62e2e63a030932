"""The search for a failing run, and its verdicts and reports.

* `decorator`: `kvctl.simulate` and its options.
* `searcher`: the loop that repeats and checks runs.
* `simulation`: the `sim` object that a test receives.
* `parameters`: which of its functions are passed a client.
* `systematic`: the single faults that follow the random runs, and the summary of their coverage.
* `replay_check`: detection of state that leaks between runs.
* `shrinking`: the removal of faults from a failed run.
* `vacuous_pass`: the errors for a search that has tested nothing.
* `missing_setup`: the error for data that a fixture wrote only to the real server.
* `report`: the exception of a failed test, and its hints.
* `runners`: integration with pytest and unittest.
"""
