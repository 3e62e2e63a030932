"""The dashboard in a web browser.

* `launch`: starts the server, and builds the command for each tab's process.
* `server`: the HTTP server, built on `textual-serve`.
* `origin_policy`: which requests are accepted, and what the page may load.
* `tab_driver`: makes a tab's process quit normally when its browser or its server is gone.
"""
