# If the scrape target has its own `node` label, Prometheus renames kvctl's to `exported_node`.
groups:
  - name: kvctl
    rules:
      - alert: KvctlHighErrorRatio
        # On an idle cluster, one failed request makes the ratio 100%. A client may try a request on
        # every node, so the second condition takes more than ten failed requests.
        expr: >-
          sum without (node, exported_node, operation, outcome) (rate(kvctl_requests_total{outcome!="ok"}[5m]))
          / sum without (node, exported_node, operation, outcome) (rate(kvctl_requests_total[5m]))
          > 0.05
          and
          sum without (node, exported_node, operation, outcome) (increase(kvctl_requests_total{outcome!="ok"}[5m]))
          > 10 * count without (node, exported_node) (kvctl_node_share_ratio)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of request attempts failed in the last 5 minutes. Run `kvctl events --kind requests_failed` for the cause."
      - alert: KvctlNodeNotUp
        expr: "kvctl_node_state{kvctl_node_state=\"up\"} == 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} is not up. Run `kvctl status` for details."
      - alert: KvctlNodeTakesNoWrites
        expr: "kvctl_accepts_writes == 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} is rejecting writes. Run `kvctl status` for the reason."
      - alert: KvctlWriteQuorumUnreachable
        expr: >-
          1 + sum without (peer) (kvctl_peer_reachable)
          < ignoring (node, exported_node, parameter) group_left kvctl_quorum{parameter="w"}
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} reaches fewer than W nodes, including itself. Run `kvctl status` and `kvctl faults` for the cause."
      - alert: KvctlNetworkPartition
        # KvctlNodeNotUp covers the peers that are not running.
        expr: >-
          count without (peer) (
            kvctl_peer_reachable == 0
            and ignoring (node, exported_node, kvctl_node_state)
            label_replace(
              label_replace(kvctl_node_state{kvctl_node_state="up"} == 1, "peer", "$1", "node", "(.+)"),
              "peer", "$1", "exported_node", "(.+)"
            )
          )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} cannot reach {{ $value }} of its running peers. Run `kvctl faults` or `kvctl gossip` to find the broken links."
      - alert: KvctlDamagedRecords
        expr: "increase(kvctl_corrupt_records_total[10m]) > 0"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} read corrupt records from disk."
      - alert: KvctlHintsNotDelivered
        expr: "kvctl_hints > 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} has undelivered hints. Run `kvctl hints` to see their targets."
      - alert: KvctlRebuildingForLong
        expr: "kvctl_unproven_partitions > 0"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} is still rebuilding token ranges and does not count toward their read quorums."
      - alert: KvctlConflicts
        expr: "kvctl_conflicts > 0"
        for: 1h
        labels:
          severity: info
        annotations:
          summary: "Some keys have unresolved siblings. Run `kvctl conflicts` to list them."
      - alert: KvctlStrangersKnock
        expr: "increase(kvctl_handshakes_refused_total[10m]) > 0"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} rejected a connection that did not present an authorized key."
