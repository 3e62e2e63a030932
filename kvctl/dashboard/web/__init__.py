"""The dashboard in a web browser.

* `launch`: starts the server, and stops a tab's process when the server exits.
* `server`: the HTTP server, built on `textual-serve`.
* `origin_policy`: which requests are accepted, and what the page may load.
"""
