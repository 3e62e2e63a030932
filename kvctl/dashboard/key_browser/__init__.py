"""The key browser, which lists, shows, writes and deletes keys through the cluster's engine.

* `requests`: the blocking requests, including the paged scan.
* `rows` and `details`: the list's rows, and the description of one key.
* `dialog`: the user interface, which `launch` opens. `editor` edits a value and its TTL.
* `typed_edits`: turns an edit of a counter or a set into updates.
"""
