"""The lab on the dashboard's pages, and the page that is its own.

* `lab_app`: the application. Keys and typed lines are steps, on every page.
* `lab_page`: the messages under way, what each node holds, and the steps so far.
* `lab_view`: a run as the view that the dashboard's pages show. `lab_lookups`: what single pages
  look up besides.
* `idle_work`: prepares steps back while nobody types.
* `puzzle_app`: the same with a goal.
"""
