"""Autoscaling adds a server when the load stays high, and removes one when it stays low.

* `law`      when to add or remove a server; pure, and tested over hours of virtual time
* `sampler`  what each server did since the last sample, and what forbids a change now
* `keeper`   the process that samples every few seconds and carries out the law's decisions
* `state`    the keeper's last result: for people, and for the next keeper

`kvctl.cluster.membership` adds and removes the servers.
"""
