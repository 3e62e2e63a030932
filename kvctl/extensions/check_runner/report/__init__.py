"""The HTML report of a run. It requires the `kvctl[report]` extra.

* `html`: renders the page from `report.html.jinja`.
* `plots`: latency and throughput over time as SVG, with faults as shaded bands.
* `violation_timeline`: the operations around a violation, with one row per process.
"""
