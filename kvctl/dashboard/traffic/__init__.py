"""Light background traffic, which makes the effect of a fault visible on an idle cluster.

* `generator`: one client's requests, their counts and the removal of its keys.
* `meter`: the totals of all clients, which are published for the load page.
* `control`: the key that starts and stops the traffic, its clients, and their result lines.
"""
