"""Ways in and out, other than the terminal.

* `web`: the dashboard in a browser, `web_server` what serves it, `browser_rules` whom it answers.
* `cast`: a replay for asciinema. `exports`: files it writes.
"""
