"""Constants that earlier releases exported, and that kvctl itself no longer uses."""

RING_MARK_HALF_WIDTH = 0.006
"""Half the width of a key's mark on the overview's ring, as a fraction of the ring."""
LOAD_BUCKET_MS = 2000
"""The duration of one character in the load page's trends."""
SUCCESS_OUTCOMES = frozenset(("ok", "degraded", "not found", "conflict"))
"""The outcomes of a sampled operation that are not failures."""
