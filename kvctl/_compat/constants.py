"""Constants that earlier releases exported, and that kvctl itself no longer uses."""

RING_MARK_HALF_WIDTH = 0.006
"""Half the width of a key's mark on the overview's ring, as a fraction of the ring."""
