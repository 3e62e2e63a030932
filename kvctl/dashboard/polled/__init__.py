"""The dashboard for an engine that is polled through `Engine.survey` and has no event stream.

It shares the layout, keys, prompt and dialogs of the main dashboard. Its pages show only what a
survey contains, with `-` for an unknown value.

* `view`: the view of a series of surveys, and the rates derived from them.
* `feed`: the polling thread.
* `rows` and `pages`: the tables, and the pages that hold them.
* `actions`: the changes that the engine's capabilities allow.
* `tasks`: the long operations, which run concurrently with other actions.
* `app`: the application.
"""
