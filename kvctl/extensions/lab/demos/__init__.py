"""The `--lab` mode of `kvctl demo` and `kvctl run`.

* `backend`: runs a scenario's commands as lab steps instead of on real nodes.
* `reporter`: shows the transcript in the lab UI.
"""
