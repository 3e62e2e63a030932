"""Changes that the dashboard can make to a cluster.

* `commands`: what can be done, by words: for keys, menus and typed lines alike. `member_actions`:
  those that move partitions. `settling`: the siblings of a key.
* `action`: what a command becomes. `acting_app`: the half of the application that carries it out.
* `menu`: what can be done with a thing. `requests`: writes a key, and settles its versions.
"""
