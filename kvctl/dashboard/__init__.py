"""The dashboard, a Textual application built on `kvctl.analysis`.

    feed ──▶ FeedMonitor.observe ──▶ reduce ──▶ view      (immediate; nothing is drawn)
    timer, a few times per second ──▶ RenderContext ──▶ current page ──▶ changed rows

Suggested reading order:

* `cli`: the `kvctl dashboard` command.
* `app`: the application, which routes keys to the collaborators below. `keymap` has the key
  bindings, `key_queue` keeps typed keys in order, and `screens` has the main screen and the base
  class for dialogs.
* `feeds`: live and recorded sources of observations. `feed_consumer` runs one and maintains the
  view, `painter` draws the view, and `status_messages` shows messages.
* `shell_commands`: makes each displayed `kvctl` command select the cluster on display.
* `stall_watchdog`: marks the screen as out of date when drawing stops.
* `terminal_app`: adapts the application to its terminal. `termination` turns signals and a closed
  terminal into a normal quit. `terminal_encoding` handles terminals that do not use UTF-8, and
  `terminal_size` follows the size of the window. `pasting` keeps pasted text intact,
  `input_parser` ignores unreadable escape sequences, and `browser_input` parses the input of a
  browser's terminal.
* `exit_report`: what every way of ending guarantees, and the notices about work in progress.
* `guarded_app`: keeps the application running after a bug in a widget. `defects` describes the bug
  and saves its traceback.
* `themes`: the dark and light themes, and their variants for 16 colors.
* `platform`: detects the browser, which lacks threads and signals.
* `navigator`: page switching and filters. `menus` opens the context menu and the help, and
  `key_opener` opens a key's page.
* `actions`: changes to the cluster. `actions.controller` runs them on the engine and undoes them.
* `render_context`: the input to a page, which is the view plus values derived from it.
* `pages`: one class per page, built from `widgets`. `model` and `charts` hold the logic that can be
  tested without a terminal.
* `command_line`: parsing and completion of the commands typed after a colon. `command_interpreter`
  runs them, and `pasted_commands` runs several in order. `value_position` tells whether pasted
  text goes into a value.
* `dialogs`: menus, confirmation, help, the partition and link dialogs, and the value editor.
* `edits`: the drafts of both value editors, which last until they are saved or discarded.
* `key_browser` and `traffic`: the key browser and the background traffic, which use the engine.
* `slow_motion`: the dashboard's lease on slow motion, and the tip that offers it.
* `node_queries`: on-demand queries for data that only one page needs. `lookup_runner` schedules
  them, and `sibling_events` reads the events that give each sibling's vector clock.
  `key_reports` has the key page's data.
* `web`, `export` and `asciicast`: the browser version, exported files and asciinema output.

The engine's capabilities select the feed (`cli`), the pages (`pages`) and the allowed actions.

The dashboard attaches to a running cluster and can be closed or killed at any time. Headless
commands must not import this package, because importing Textual takes longer than an entire
`kvctl get`.
"""
