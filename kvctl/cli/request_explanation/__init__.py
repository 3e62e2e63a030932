"""The `--explain` output of `get`, `put`, `del` and `incr`.

An explanation reports what happened to one request, and concludes no more than that shows. It is
written from the coordinator's facts (`kvctl_node.protocol.request_facts`), the replicas' spans and
the client's own result, and never from the cluster's settings.

* `commands`: runs a request under a trace, and prints its explanation.
* `evidence`: everything that is known about a request.
* `text`: the layout: an introduction, one row per replica, and the outcome.
* `rows`: what each replica did.
* `records`: descriptions of the records that replicas returned.
* `outcome`: the result of the request, and what it leaves open.
* `storage_paths`: where each replica looked for the key or stored it.
"""
