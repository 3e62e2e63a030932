"""The report of a run as one HTML file. It needs the extra `kvctl[report]`.

* `plots`: latencies and throughput over time as SVG, with faults as bands.
* `violation_picture`: the operations around a violation, one row for each process.
* `html`: the whole file.
"""
