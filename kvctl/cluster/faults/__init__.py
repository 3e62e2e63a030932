"""Network fault injection.

* `link_selectors`: resolves a partition, an isolation or a link expression to directed links.
* `injection`: injects, lists and heals faults on the nodes.
"""
