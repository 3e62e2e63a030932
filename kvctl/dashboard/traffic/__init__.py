"""Light background traffic, which makes the effect of a fault visible on an idle cluster.

* `generator`: the requests, their counts and the removal of the keys.
* `control`: the key that starts and stops the traffic, and the line that shows the counts.
"""
