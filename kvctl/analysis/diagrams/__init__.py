"""Drawings of a view in characters.

* `ring_raster`: the ring of partitions. `sparkline`: a figure over time.
* `space_time`: events in time, a column for each node. `sequence_diagram`: the same in Mermaid's
  notation.
"""
