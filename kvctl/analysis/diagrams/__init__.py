"""Diagrams of the cluster's state and events.

* `ring_raster`: the token ring in character cells.
* `sparkline`: a metric over time, in one row. `line_chart` uses several rows.
* `space_time`: events over time with a column per node, as text or SVG.
* `sequence_diagram`: the same events in Mermaid notation.
"""
