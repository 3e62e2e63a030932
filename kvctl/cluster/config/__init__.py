"""What a cluster is made with, and how that changes.

* `up_options`: what `up` was asked for, merged with what the cluster was made with, or refused.
* `config_changes`: which fields of a changed configuration file can be applied.
* `applying`: R, W and mode at once, everything else from the next start on; autoscaling on and off.
* `guarantees`: what settings promise, in plain words.
"""
