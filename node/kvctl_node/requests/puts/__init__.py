"""Puts and deletes.

* `put_coordinator`: one put: store it here, send it to the other replicas, count acknowledgements.
* `sending`: sends a put to the other replicas: once to each data center, stand-ins and hints
  included.
* `prior_read`: reads the replicas first, where a put cannot be built on the local copy alone.
* `older_versions`: what an overwrite has found and cannot supersede itself.
* `waiting_put`: a put that waits for owners that have only just joined.
* `put_answers`: the words and the kind of failure of every way in which a put can end.
* `put_batch`: puts of one frame for the same replicas.
"""
