"""Prometheus metrics.

What `kvctl metrics` has for monitoring systems.

`scrape_server` serves the figures over HTTP. `alerts.yml` has rules for Prometheus that raise
alarm, and `grafana.json` the frame of a dashboard, with the panel of the nodes' states.
"""
