"""Prometheus integration for `kvctl metrics`.

* `exposition`: formats the cluster status as OpenMetrics or Prometheus text.
* `server`: serves that text over HTTP.
* `alerts.yml`: Prometheus alerting rules.
* `grafana.json`: the Grafana dashboard template, which contains only the node state panel.
"""
