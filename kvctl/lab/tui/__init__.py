"""The lab's terminal UI: the dashboard, driven by a run, plus a page for the lab itself.

* `app`: the application, which turns keys and typed commands into steps on every page.
* `page`: the lab page, with in-flight messages, stored records and the step history.
* `view`: converts a run to the dashboard's cluster view.
* `lookups`: additional data for individual pages.
* `precompute`: prepares undo states while the user is idle.
* `puzzle_app`: the application with a puzzle goal.
"""
