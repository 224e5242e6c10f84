# promtool test rules alerts_test.yml
#
# Each case compares all alerts that are firing, so it also shows that the other alerts stay silent.

rule_files: [../helm/files/alerts.yml]
evaluation_interval: 1m

tests:
  - name: A healthy cluster under load raises no alert, not even a pending one
    interval: 1m
    input_series:
      - {series: 'up{job="lignum", instance="a"}', values: '1x600'}
      - {series: 'up{job="lignum", instance="b"}', values: '1x600'}
      - {series: 'up{job="lignum", instance="c"}', values: '1x600'}
      - {series: 'process_start_time_seconds{job="lignum", instance="a"}', values: '0x600'}
      # Restarted once.
      - {series: 'process_start_time_seconds{job="lignum", instance="b"}', values: '0x580 34860x20'}
      - {series: 'lignum_cluster_nodes{job="lignum", instance="a"}', values: '3x600'}
      - {series: 'lignum_clock_offset_seconds{job="lignum", instance="a"}', values: '-0.2x600'}
      # b was briefly down.
      - {series: 'lignum_raft_group_has_leader{job="lignum", instance="a", group="1"}', values: '1x600'}
      - {series: 'lignum_raft_group_has_leader{job="lignum", instance="b", group="1"}', values: '1x580 0 1x19'}
      - {series: 'lignum_raft_group_term{job="lignum", instance="a", group="1"}', values: '1x580 2x20'}
      - {series: 'lignum_raft_group_term{job="lignum", instance="b", group="1"}', values: '1x580 2x20'}
      - {series: 'lignum_raft_group_healthy{job="lignum", instance="a", group="1"}', values: '1x600'}
      - {series: 'lignum_raft_group_committed_entries_total{job="lignum", instance="a", group="1"}', values: '0+9000x600'}
      # Scraped a little earlier than a.
      - {series: 'lignum_raft_group_committed_entries_total{job="lignum", instance="b", group="1"}', values: '0 0+9000x599'}
      - {series: 'lignum_flush_duration_seconds_bucket{job="lignum", instance="a", le="0.5"}', values: '0+600x600'}
      - {series: 'lignum_flush_duration_seconds_bucket{job="lignum", instance="a", le="1"}', values: '0+601x600'}
      - {series: 'lignum_flush_duration_seconds_bucket{job="lignum", instance="a", le="+Inf"}', values: '0+601x600'}
      - {series: 'lignum_append_duration_seconds_bucket{job="lignum", instance="a", le="1"}', values: '0+600x600'}
      - {series: 'lignum_append_duration_seconds_bucket{job="lignum", instance="a", le="2.5"}', values: '0+601x600'}
      - {series: 'lignum_append_duration_seconds_bucket{job="lignum", instance="a", le="+Inf"}', values: '0+601x600'}
      # 100 GB that last for more than a day.
      - {series: 'lignum_disk_free_bytes{job="lignum", instance="a"}', values: '100e9-30e6x600'}
      - {series: 'lignum_disk_full{job="lignum", instance="a"}', values: '0x600'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 595m}

  - name: Only one node of a healthy cluster can be scraped, and it leads nothing
    interval: 1m
    input_series:
      - {series: 'up{job="lignum", instance="a"}', values: '1x30'}
      - {series: 'up{job="lignum", instance="b"}', values: '0x30'}
      - {series: 'up{job="lignum", instance="c"}', values: '0x30'}
      - {series: 'lignum_cluster_nodes{job="lignum", instance="a"}', values: '3x30'}
      - {series: 'lignum_raft_group_is_leader{job="lignum", instance="a", group="1"}', values: '0x30'}
      - {series: 'lignum_raft_group_has_leader{job="lignum", instance="a", group="1"}', values: '1x30'}
    promql_expr_test:
      - {expr: 'ALERTS{severity="critical"}', eval_time: 25m}

  - name: The only node that is scraped is down, one of three
    interval: 1m
    input_series:
      - {series: 'up{job="lignum", instance="a"}', values: '1x5 0x30'}
      - {series: 'lignum_cluster_nodes{job="lignum", instance="a"}', values: '3x5'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS)
        eval_time: 25m
        exp_samples: [{labels: '{alertname="LignumNodeDown"}', value: 1}]

  - name: The only node of a cluster is down
    interval: 1m
    input_series:
      - {series: 'up{job="lignum", instance="a"}', values: '1x5 0x30'}
      - {series: 'lignum_cluster_nodes{job="lignum", instance="a"}', values: '1x5'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="LignumNodeDown"}', value: 1}
          - {labels: '{alertname="LignumTooManyNodesDown"}', value: 1}

  - name: The clock of one node is an hour behind
    interval: 1m
    input_series:
      - {series: 'lignum_clock_offset_seconds{job="lignum", instance="a"}', values: '0.01x10'}
      - {series: 'lignum_clock_offset_seconds{job="lignum", instance="b"}', values: '-3600x10'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="LignumClockWrong", instance="b"}', value: 1}]

  - name: One certificate expires after 20 minutes, another is fine
    interval: 1m
    input_series:
      - {series: 'lignum_certificate_expiration_timestamp_seconds{job="lignum", instance="a"}', values: '1200x30'}
      - {series: 'lignum_certificate_warning{job="lignum", instance="a"}', values: '1x30'}
      - {series: 'lignum_certificate_valid{job="lignum", instance="a"}', values: '1x20 0x9'}
      - {series: 'lignum_certificate_expiration_timestamp_seconds{job="lignum", instance="b"}', values: '9000000x30'}
      - {series: 'lignum_certificate_warning{job="lignum", instance="b"}', values: '0x30'}
      - {series: 'lignum_certificate_valid{job="lignum", instance="b"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="LignumCertificateNeedsRenewal", instance="a"}', value: 1}]
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="LignumCertificateInvalid", instance="a"}', value: 1}]

  - name: An agent sends records for a forbidden stream once
    interval: 1m
    input_series:
      - {series: 'lignum_http_rejected_records_total{job="lignum", instance="a", reason="forbidden"}', values: '0x5 7x40'}
      - {series: 'lignum_http_rejected_records_total{job="lignum", instance="a", reason="invalid"}', values: '3x45'}
    promql_expr_test:
      - expr: count by (alertname, reason) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="LignumRecordsRejected", reason="forbidden"}', value: 1}]
      - {expr: ALERTS, eval_time: 40m}

  - name: One of three nodes is down
    interval: 1m
    input_series:
      - {series: 'up{job="lignum", instance="a"}', values: '1x10'}
      - {series: 'up{job="lignum", instance="b"}', values: '1x10'}
      - {series: 'up{job="lignum", instance="c"}', values: '1x3 0x6'}
      # A node of another service.
      - {series: 'up{job="web", instance="d"}', values: '0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="LignumNodeDown", instance="c"}', value: 1}]

  - name: Two of three nodes are down, then all
    interval: 1m
    input_series:
      - {series: 'up{job="lignum", instance="a"}', values: '1x10 0x10'}
      - {series: 'up{job="lignum", instance="b"}', values: '1x2 0x20'}
      - {series: 'up{job="lignum", instance="c"}', values: '1x2 0x20'}
      - {series: 'lignum_cluster_nodes{job="lignum", instance="a"}', values: '3x10'}
      - {series: 'lignum_raft_group_has_leader{job="lignum", instance="a", group="1"}', values: '1x2 0x7'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="LignumNodeDown"}', value: 2}
          - {labels: '{alertname="LignumGroupWithoutLeader"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="LignumNodeDown"}', value: 3}
          - {labels: '{alertname="LignumTooManyNodesDown"}', value: 1}

  - name: A node restarts repeatedly
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="lignum", instance="a"}', values: '0x5 360x5 720x5 1080x5'}
      # A process of another service.
      - {series: 'process_start_time_seconds{job="web", instance="d"}', values: '0x5 360x5 720x5 1080x5'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LignumNodeRestarts", instance="a"}', value: 1}]

  - name: No node knows a leader of one group, one node knows that of another
    interval: 1m
    input_series:
      - {series: 'lignum_raft_group_has_leader{job="lignum", instance="a", group="1"}', values: '1x3 0x6'}
      - {series: 'lignum_raft_group_has_leader{job="lignum", instance="b", group="1"}', values: '0x10'}
      - {series: 'lignum_raft_group_has_leader{job="lignum", instance="a", group="2"}', values: '1x10'}
      - {series: 'lignum_raft_group_has_leader{job="lignum", instance="b", group="2"}', values: '0x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="LignumGroupWithoutLeader"}', value: 1}]

  - name: A group elects a leader every other minute
    interval: 1m
    input_series:
      - {series: 'lignum_raft_group_term{job="lignum", instance="a", group="1"}', values: '1 1 2 2 3 3 4 4 5 5 6 6 7 7 8 8'}
      - {series: 'lignum_raft_group_term{job="lignum", instance="a", group="2"}', values: '1x15'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="LignumManyElections"}', value: 1}]

  - name: A replica is corrupt
    interval: 1m
    input_series:
      - {series: 'lignum_raft_group_healthy{job="lignum", instance="a", group="1"}', values: '0x10'}
      - {series: 'lignum_raft_group_healthy{job="lignum", instance="b", group="1"}', values: '1x10'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="LignumReplicaCorrupt", instance="a"}', value: 1}]

  - name: A replica stays behind the others
    interval: 1m
    input_series:
      - {series: 'lignum_raft_group_committed_entries_total{job="lignum", instance="a", group="1"}', values: '0+100x30'}
      - {series: 'lignum_raft_group_committed_entries_total{job="lignum", instance="b", group="1"}', values: '0+100x30'}
      - {series: 'lignum_raft_group_committed_entries_total{job="lignum", instance="c", group="1"}', values: '0+50x30'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LignumReplicaBehind", instance="c"}', value: 1}]

  - name: Two of 100 flushes take more than half a second
    interval: 1m
    input_series:
      - {series: 'lignum_flush_duration_seconds_bucket{job="lignum", instance="a", le="0.5"}', values: '0+98x30'}
      - {series: 'lignum_flush_duration_seconds_bucket{job="lignum", instance="a", le="1"}', values: '0+100x30'}
      - {series: 'lignum_flush_duration_seconds_bucket{job="lignum", instance="a", le="+Inf"}', values: '0+100x30'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LignumSlowFlushes", instance="a"}', value: 1}]

  - name: Two of 100 appends take more than a second
    interval: 1m
    input_series:
      - {series: 'lignum_append_duration_seconds_bucket{job="lignum", instance="a", le="1"}', values: '0+98x30'}
      - {series: 'lignum_append_duration_seconds_bucket{job="lignum", instance="a", le="2.5"}', values: '0+100x30'}
      - {series: 'lignum_append_duration_seconds_bucket{job="lignum", instance="a", le="+Inf"}', values: '0+100x30'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LignumSlowAppends", instance="a"}', value: 1}]

  - name: 100 GB that last for less than a day
    interval: 1m
    input_series:
      - {series: 'lignum_disk_free_bytes{job="lignum", instance="a"}', values: '100e9-90e6x200'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 180m
        exp_samples: [{labels: '{alertname="LignumDiskFillingUp", instance="a"}', value: 1}]

  - name: A disk fills up to its limit, and then nothing can be evicted
    interval: 1m
    input_series:
      - {series: 'lignum_disk_free_bytes{job="lignum", instance="a"}', values: '100e9-90e6x200'}
      - {series: 'lignum_disk_limit_blocked{job="lignum", instance="a"}', values: '0x180 1x19'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 180m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 190m
        exp_samples: [{labels: '{alertname="LignumDiskLimitBlocked", instance="a"}', value: 1}]

  - name: The disk is nearly full, then full
    interval: 1m
    input_series:
      - {series: 'lignum_disk_free_bytes{job="lignum", instance="a"}', values: '1000e6x20'}
      - {series: 'lignum_disk_full{job="lignum", instance="a"}', values: '0x10 1x9'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="LignumDiskNearlyFull", instance="a"}', value: 1}]
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="LignumDiskNearlyFull", instance="a"}', value: 1}
          - {labels: '{alertname="LignumDiskFull", instance="a"}', value: 1}

  - name: One node cannot reach the store; then the backups stop, and the last one is incomplete
    interval: 1m
    input_series:
      - {series: 'lignum_backup_interval_seconds{job="lignum", instance="a"}', values: '3600x300'}
      - {series: 'lignum_backup_age_seconds{job="lignum", instance="a"}', values: '0+60x300'}
      - {series: 'lignum_backup_age_seconds{job="lignum", instance="b"}', values: '9000+60x300'}
      - {series: 'lignum_backup_complete{job="lignum", instance="a"}', values: '1x60 0x240'}
      - {series: 'lignum_backup_warning{job="lignum", instance="b"}', values: '1x60 0x240'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{alertname="LignumBackupFailing", instance="b"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 180m
        exp_samples:
          - {labels: '{alertname="LignumBackupOld"}', value: 1}
          - {labels: '{alertname="LignumBackupIncomplete"}', value: 1}

  - name: One download of offloaded records fails on one node, and all fail on another
    interval: 1m
    input_series:
      - {series: 'lignum_tier_download_failures_total{job="lignum", instance="a"}', values: '0x11 1x20'}
      - {series: 'lignum_tier_download_failures_total{job="lignum", instance="b"}', values: '0+1x30'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LignumTierUnreadable", instance="b"}', value: 1}]

  - name: One node's copy of the audit outbox is stale; later the outbox is stuck
    interval: 1m
    input_series:
      - {series: 'lignum_audit_pending_events{job="lignum", instance="a"}', values: '0x30 7x30'}
      - {series: 'lignum_audit_pending_events{job="lignum", instance="b"}', values: '7x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{alertname="LignumAuditLogStalled"}', value: 1}]

  - name: One consumer group stays behind while the leader changes, one catches up; then the lag is unknown
    interval: 1m
    input_series:
      - {series: 'lignum_consumer_lag_seconds{job="lignum", instance="a", consumer_group="stuck", stream="app"}', values: '1000+60x8 stale'}
      - {series: 'lignum_consumer_lag_seconds{job="lignum", instance="b", consumer_group="stuck", stream="app"}', values: '_x10 1600+60x10 stale'}
      - {series: 'lignum_consumer_lag_seconds{job="lignum", instance="a", consumer_group="busy", stream="app"}', values: '1000x8 1x20'}
      - {series: 'lignum_consumer_lag_known{job="lignum", instance="b"}', values: '1x20 0x20'}
    promql_expr_test:
      - expr: count by (alertname, consumer_group) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{alertname="LignumConsumersBehind", consumer_group="stuck"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="LignumConsumerLagUnknown"}', value: 1}]

  - name: Syslog from a forbidden network raises no alert; an overload does, for 15 minutes
    interval: 1m
    input_series:
      - {series: 'lignum_syslog_dropped_messages_total{job="lignum", instance="a", reason="not_allowed"}', values: '0+10x60'}
      - {series: 'lignum_syslog_dropped_messages_total{job="lignum", instance="a", reason="overload"}', values: '0x20 5x40'}
    promql_expr_test:
      - expr: count by (alertname, reason) (ALERTS)
        eval_time: 25m
        exp_samples: [{labels: '{alertname="LignumSyslogDropped", reason="overload"}', value: 1}]
      - expr: count by (alertname, reason) (ALERTS)
        eval_time: 40m
        exp_samples: []

  - name: The evaluation of rules moves to another node, then lags, then has no node
    interval: 1m
    input_series:
      - {series: 'lignum_alert_rules{job="lignum", instance="a"}', values: '3x80'}
      - {series: 'lignum_alert_rules{job="lignum", instance="b"}', values: '3x80'}
      - {series: 'lignum_alert_evaluation_lag_seconds{job="lignum", instance="a"}', values: '0x10 stale'}
      - {series: 'lignum_alert_evaluation_lag_seconds{job="lignum", instance="b"}', values: '_x13 0x17 400x10 0x10 stale'}
      - {series: 'lignum_alert_rules{job="without-rules", instance="c"}', values: '0x80'}
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[30m])
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="LignumRulesNotEvaluated", job="lignum"}', value: 1}]
      - expr: count by (alertname, job) (ALERTS)
        eval_time: 50m
        exp_samples: []
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="LignumRulesNotEvaluated", job="lignum"}', value: 1}]

  - name: One notification fails; later a receiver stays down
    interval: 1m
    input_series:
      - {series: 'lignum_alert_delivery_failures_total{job="lignum", instance="a"}', values: '0x5 1x25 2+1x30'}
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[40m])
        eval_time: 40m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 55m
        exp_samples: [{labels: '{alertname="LignumNotificationsFailing"}', value: 1}]

  - name: A node that is cut off is blamed, and the nodes that it blames are not
    interval: 1m
    input_series:
      - {series: 'lignum_cluster_nodes{job="lignum", instance="a"}', values: '3x10'}
      - {series: 'lignum_cluster_nodes{job="lignum", instance="b"}', values: '3x10'}
      - {series: 'lignum_cluster_nodes{job="lignum", instance="c"}', values: '3x10'}
      - {series: 'lignum_problem{job="lignum", instance="a", code="node_down", severity="error", host="b"}', values: '1x10'}
      - {series: 'lignum_problem{job="lignum", instance="a", code="node_down", severity="error", host="c"}', values: '1x10'}
      - {series: 'lignum_problem{job="lignum", instance="b", code="node_down", severity="error", host="a"}', values: '1x10'}
      - {series: 'lignum_problem{job="lignum", instance="c", code="node_down", severity="error", host="a"}', values: '1x10'}
    promql_expr_test:
      - expr: count by (alertname, host) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="LignumProblem", host="a"}', value: 1}

  - name: Agents that are down, blocked, waiting or behind; a short outage raises nothing
    interval: 1m
    input_series:
      - {series: 'up{job="logctl", instance="down"}', values: '0x20'}
      - {series: 'up{job="logctl", instance="brief"}', values: '1x10 0x5 1x5'}
      - {series: 'lignum_agent_blocked{job="logctl", instance="brief", stream="a"}', values: '0x10 1x5 0x5'}
      - {series: 'lignum_agent_lag_bytes{job="logctl", instance="brief", stream="a"}', values: '50000x20'}
      - {series: 'lignum_agent_blocked{job="logctl", instance="blocked", stream="a"}', values: '1x20'}
      - {series: 'lignum_agent_waiting_files{job="logctl", instance="waiting", stream="a"}', values: '2x20'}
      - {series: 'lignum_agent_lag_bytes{job="logctl", instance="behind", stream="a"}', values: '20000000x20'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="LignumAgentDown", instance="down"}', value: 1}
          - {labels: '{alertname="LignumAgentStalled", instance="blocked"}', value: 1}
          - {labels: '{alertname="LignumAgentStalled", instance="waiting"}', value: 1}
          - {labels: '{alertname="LignumAgentStalled", instance="behind"}', value: 1}
