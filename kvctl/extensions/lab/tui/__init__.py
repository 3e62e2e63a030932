"""The lab's terminal UI: the dashboard, driven by a run, plus a page for the lab itself.

* `app`: the application, which gives the dashboard the lab's collaborators.
* `step_runner`: executes, undoes and redoes steps. `interpreter` handles typed input.
* `page`: the lab page, with in-flight messages, stored records and the step history.
* `diagram`: the live sequence diagram on that page. `key_page` adds it to the page of a key.
* `cluster_view`: converts a run to the dashboard's cluster view.
* `lookups`: additional data for individual pages. `lookup_runner` fetches it.
* `precompute`: prepares undo states while the user is idle.
* `mode`: the interface for additional rules and commands. `puzzle_app` implements it for puzzles,
  and `narrated_app` for scripts with comments. `guide` shows their text and buttons.
"""
