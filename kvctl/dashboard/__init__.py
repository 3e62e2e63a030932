"""The dashboard: what it knows of a cluster (`view`), and how it shows that (`tui`).

The dashboard: a Textual application over `kvctl.analysis`.

    feed ──▶ WatchingApp.observe ──▶ reduce ──▶ view      (at once; nothing is drawn)
    timer, a few times per second ──▶ Scene ──▶ the page shown ──▶ rows that changed

Read in this order:

* `watching_app`: the read-only half: the feed, lookups, the widgets, and the timer that paints.
  `screens`: what the widgets are on.
* `actions`: changes to the cluster. `acting_app` there is the other half: it runs and undoes them.
* `app`: the whole application: keys, palette and commands. `key_map` has the keys.
* `scene`: the input of a page: the view, and what is computed from it.
* `pages`: one class for each screen. `widgets`: their parts.
* `command_line`: actions as commands, typed after a colon.
* `dialogs`: menus, questions, help, planning a partition, editing a value.
* `lookups`: what single pages read from the cluster.
* `doors`: the dashboard in a browser, files it writes, a replay for asciinema.

The dashboard attaches to a running cluster, and may be closed or killed at any time. No headless
command imports this package, because Textual alone takes longer to load than a `kvctl get` runs.
"""
