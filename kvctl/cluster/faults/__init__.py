"""Network fault injection.

* `links`: resolves a partition, an isolation or a link expression to directed links.
* `injection`: injects, lists and heals faults on the nodes.
"""
