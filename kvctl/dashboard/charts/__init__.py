"""Charts in character cells, computed without Textual.

* `ring_raster`: the token ring.
* `sparkline`: a metric over time, in one row. `line_chart` and `area_chart` use several rows.
"""
