"""Diagrams of a cluster's events and replicas.

* `space_time`: events over time with a column per node, as text or SVG.
* `sequence_diagram`: the same events in Mermaid notation.
* `range_strip`: a stretch of the table of replicas, which shows a range's preference list.
"""
