"""Prometheus integration for `kvctl metrics`.

* `exposition`: formats the cluster status as OpenMetrics or Prometheus text.
* `server`: serves that text over HTTP.
* `grafana`: builds the Grafana dashboard.
* `alerts.yml`: Prometheus alerting rules.
* `grafana.json`: the dashboard's settings and variables.
"""
