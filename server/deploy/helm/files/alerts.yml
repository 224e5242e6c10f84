# Alerts for the metrics of logd (docs/operating/metrics.md). The name of the scrape job must begin
# with "lignum".
# Check changes with: promtool test rules server/deploy/prometheus/*_test.yml
#
# Some nodes may not be scraped: no alert treats their absence as a fault.
#
# severity: "critical" means that appends fail or will soon fail; "warning" can wait until morning.
# runbook: the path of the runbook in the repository.

groups:
  - name: lignum
    rules:
      # The errors of "logctl status", except those that the rules below report as soon. A node that
      # is cut off can still be scraped, and blames all others, so most nodes must agree.
      - alert: LignumProblem
        expr: >-
          count without (instance, severity) (lignum_problem{severity="error",
            code!~"no_quorum|no_leader|disk_full|disk_failing|replica_corrupt|certificate_invalid|backup_overdue"})
          > ignoring (code, host) group_left 0.5 * count without (instance) (lignum_cluster_nodes)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            The cluster reports {{ $labels.code }} {{ $labels.host }}. "logctl status" shows the remedy.
          runbook: docs/operating/troubleshooting.md

      # Nodes

      - alert: LignumNodeDown
        expr: up{job=~"lignum.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} is down. Restart it; if its disk is gone, start it with an
            empty directory and --peers or --join.
          runbook: docs/operating/cluster.md#a-node-is-lost

      # While any node is up, LignumGroupWithoutLeader is more precise. Otherwise this fires if the
      # scraped nodes are at least half of the cluster.
      - alert: LignumTooManyNodesDown
        expr: >-
          (count without (instance) (up{job=~"lignum.*"} == 0)
            >= 0.5 * max without (instance) (max_over_time(lignum_cluster_nodes[1d])))
          unless max without (instance) (up{job=~"lignum.*"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            No node is reachable ({{ $value }} are down), so appends fail. Start them, on other machines if
            necessary.
          runbook: docs/operating/cluster.md#two-nodes-are-lost

      - alert: LignumNodeRestarts
        expr: changes(process_start_time_seconds{job=~"lignum.*"}[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has started {{ $value }} times in 30 minutes. Read the last lines of its log
            (journalctl -u logd) and look up its exit status.
          runbook: docs/operating/running.md#exit-status

      - alert: LignumClockWrong
        expr: abs(lignum_clock_offset_seconds) >= 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}, compared with the other
            nodes. Check its time service (timedatectl).
          runbook: docs/operating/cluster.md#clocks

      # Access

      # The node sets the threshold, which depends on the lifetime of the certificate.
      - alert: LignumCertificateNeedsRenewal
        expr: >-
          lignum_certificate_expiration_timestamp_seconds - time()
          and lignum_certificate_warning == 1 and lignum_certificate_valid == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            The TLS certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }} and has not been
            replaced. "logctl cluster status" has the details.
          runbook: docs/operating/access.md#certificate-expiry

      - alert: LignumCertificateInvalid
        expr: lignum_certificate_valid == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            The TLS certificate of {{ $labels.instance }} has expired or is not valid yet, so HTTPS and Kafka clients
            cannot connect. `logctl cluster status` names the file to replace.
          runbook: docs/operating/access.md#certificate-expiry

      # The window bridges the restart of a single node, which would otherwise restart the week.
      - alert: LignumUpgradeNotFinalized
        expr: >-
          min without (instance) (last_over_time(lignum_max_feature_level[1h]))
          > max without (instance) (last_over_time(lignum_feature_level[1h]))
        for: 7d
        labels: {severity: warning}
        annotations:
          summary: >-
            The nodes have supported feature level {{ $value }} for a week, but the cluster does not use it. Run
            "logctl cluster finalize", unless you may still roll back.
          runbook: docs/operating/upgrading.md#upgrading-a-cluster

      - alert: LignumRecordsRejected
        expr: increase(lignum_http_rejected_records_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has rejected records of Loki or OTLP clients as {{ $labels.reason }}, and agents do
            not send them again. The agent's log has the reason.
          runbook: docs/reference/http-api.md#rejected-streams

      - alert: LignumSyslogDropped
        expr: increase(lignum_syslog_dropped_messages_total{reason!="not_allowed"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has dropped syslog messages ({{ $labels.reason }}). Its log has the cause.
          runbook: docs/inputs.md#lost-messages

      # Groups

      # Each replica knows whether its group has a leader, so one node is enough.
      - alert: LignumGroupWithoutLeader
        expr: count without (instance, group) (max without (instance) (lignum_raft_group_has_leader) == 0) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $value }} groups have no leader, so appends to some streams fail. "logctl cluster status" shows
            which nodes are missing. Start them.
          runbook: docs/operating/cluster.md#two-nodes-are-lost

      # Leader rebalancing after a start or a failure causes one or two elections.
      - alert: LignumManyElections
        expr: max without (instance, group) (changes(lignum_raft_group_term[15m])) >= 5
        labels: {severity: warning}
        annotations:
          summary: >-
            A group has changed its leader {{ $value }} times in 15 minutes. Look for nodes that
            restart, slow disks (dashboard: flushes) and an overloaded network or CPU.
          runbook: docs/operating/disk-failure.md#the-disk-does-not-respond

      - alert: LignumReplicaCorrupt
        expr: count without (group) (lignum_raft_group_healthy == 0) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $value }} replicas on {{ $labels.instance }} are corrupt, or their logs cannot grow. "logctl stat"
            on this node names the reason.
          runbook: docs/operating/disk-failure.md

      # The offset excludes entries committed between the scrapes of two nodes.
      - alert: LignumReplicaBehind
        expr: >-
          count without (group) (
            lignum_raft_group_committed_entries_total
            < ignoring (instance) group_left max without (instance) (lignum_raft_group_committed_entries_total offset 2m)
          ) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value }} replicas on {{ $labels.instance }} have been more than 2 minutes behind the others for
            10 minutes. If the node is not being rebuilt ("logctl cluster status"), check its disk and network.
          runbook: docs/operating/disk-failure.md#the-disk-does-not-respond

      # Disk

      - alert: LignumSlowFlushes
        expr: >-
          histogram_quantile(0.99, rate(lignum_flush_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            One in 100 flushes on {{ $labels.instance }} takes {{ $value | humanizeDuration }} or longer. Find out
            what else uses the disk (iostat -x), and check its health (smartctl -a).
          runbook: docs/operating/disk-failure.md#the-disk-does-not-respond

      - alert: LignumSlowAppends
        expr: >-
          histogram_quantile(0.99, rate(lignum_append_duration_seconds_bucket[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            One in 100 appends through {{ $labels.instance }} takes {{ $value | humanizeDuration }} or longer.
            Compare the flushes of all nodes: a majority must write each record. If they are fast, check the
            network and the CPUs.
          runbook: docs/operating/metrics.md#appends-are-slow

      # A disk with a working limit is meant to fill up to that limit.
      - alert: LignumDiskFillingUp
        expr: predict_linear(lignum_disk_free_bytes[6h], 24 * 3600) < 0 unless lignum_disk_limit_blocked == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} will be full within a day at the current rate. Shorten the
            retention of large streams ("logctl streams set"), or extend the disk.
          runbook: docs/operating/configuration.md#streams

      - alert: LignumDiskLimitBlocked
        expr: lignum_disk_limit_blocked == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The logs of {{ $labels.instance }} exceed limits.disk, and nothing more can be evicted. "logctl stat" says
            why. Allow more eviction ("logctl streams set --evict"), or extend the disk.
          runbook: docs/operating/disk-limit.md#nothing-more-can-be-evicted

      - alert: LignumDiskNearlyFull
        expr: lignum_disk_free_bytes < 1024 * 1024 * 1024
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} has only {{ $value | humanize1024 }}B left. Trim or delete streams, or
            extend the disk, before appends are refused.
          runbook: docs/operating/disk-failure.md#the-disk-is-full

      - alert: LignumDiskFull
        expr: lignum_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} is full and appends are refused. Trim or delete streams, or extend
            the disk. Appends resume automatically.
          runbook: docs/operating/disk-failure.md#the-disk-is-full

      # The audit log

      # Events normally wait for milliseconds.
      - alert: LignumAuditLogStalled
        expr: min without (instance) (lignum_audit_pending_events) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value }} audit events cannot be stored; at 10,000, changes are refused.
            The log of the metadata leader has the reason.
          runbook: docs/operating/audit.md#when-events-cannot-be-stored

      # Alerts on logs

      # Without a metadata leader, no node reports a lag.
      - alert: LignumRulesNotEvaluated
        expr: >-
          max without (instance) (lignum_alert_rules) > 0
          unless min without (instance) (lignum_alert_evaluation_lag_seconds) < 300
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Alerts on logs are not evaluated in time. "logctl alerts ls" shows the reason.
          runbook: docs/alerts.md#errors

      - alert: LignumNotificationsFailing
        expr: sum without (instance) (increase(lignum_alert_delivery_failures_total[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A receiver does not accept notifications. "logctl alerts ls" shows the reason.
          runbook: docs/alerts.md#receivers

      # Backups

      # One node that has seen a recent backup is enough.
      - alert: LignumBackupOld
        expr: >-
          min without (instance) (lignum_backup_age_seconds)
          > 2 * max without (instance) (lignum_backup_interval_seconds)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            There has been no complete backup for {{ $value | humanizeDuration }}. "logctl cluster status" shows the reason.
          runbook: docs/operating/backup.md#monitoring-backups

      # An incomplete backup is repeated after an hour.
      - alert: LignumBackupIncomplete
        expr: min without (instance) (lignum_backup_complete) == 0
        for: 90m
        labels: {severity: warning}
        annotations:
          summary: The newest backup is incomplete. "logctl cluster status" lists the missing records.
          runbook: docs/operating/backup.md#monitoring-backups

      - alert: LignumBackupFailing
        expr: lignum_backup_warning == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot access the backup location, or its last backup had warnings.
            "logctl cluster status" has the message.
          runbook: docs/operating/backup.md#monitoring-backups

      # LignumProblem and the three rules above cover offloading.
      - alert: LignumTierUnreadable
        expr: increase(lignum_tier_download_failures_total[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot read offloaded records from the backup location. Its log has the reason.
          runbook: docs/operating/tiering.md#when-the-store-fails

      # Consumer groups

      # The node that reports the lag may change, and a scrape may lack it. Neither restarts the alert.
      - alert: LignumConsumersBehind
        expr: max without (instance) (max_over_time(lignum_consumer_lag_seconds[2m])) > 900
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            Consumer group {{ $labels.consumer_group }} is {{ $value | humanizeDuration }} behind in
            {{ $labels.stream }}. "logctl consumers describe" shows its members and shards.
          runbook: docs/operating/metrics.md#consumers-are-behind

      - alert: LignumConsumerLagUnknown
        expr: max without (instance) (lignum_consumer_lag_known) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The lag of a consumer group is unknown or partial. "logctl consumers ls" shows the reason.
          runbook: docs/operating/metrics.md#consumers-are-behind

      # Agents. The name of their scrape job must begin with "logctl".

      - alert: LignumAgentDown
        expr: up{job=~"logctl.*"} == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The agent on {{ $labels.instance }} does not respond, so its logs may not be collected.
          runbook: docs/operating/agent.md#monitoring

      - alert: LignumAgentStalled
        expr: >-
          count without (input, stream) (
            lignum_agent_blocked == 1 or lignum_agent_waiting_files > 0 or lignum_agent_lag_bytes > 10e6
            or lignum_agent_api_failing == 1)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            The agent on {{ $labels.instance }} is blocked, behind, or cut off from the Kubernetes API. Its log has the reason.
          runbook: docs/operating/agent.md#monitoring
