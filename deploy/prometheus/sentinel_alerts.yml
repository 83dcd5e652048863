# Alerting rules for Sentinel. Run `promtool test rules sentinel_alerts.test.yml` to test them.
groups:
  - name: sentinel
    rules:
      - alert: SentinelDown
        expr: up{job="sentinel"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is unreachable"
          description: "Check the broker's log. Crash recovery can take minutes on a broker with a lot of data."
          runbook_url: "docs/runbook.md#sentineldown"
      - alert: SentinelPartitionOffline
        expr: sentinel_partitions_offline > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} are offline"
          description: "Their storage is corrupt or has failed. See the broker's log and GET /v1/topics/<topic>."
          runbook_url: "docs/runbook.md#sentinelpartitionoffline"
      - alert: SentinelNoLeader
        expr: min by (job) (sentinel_raft_leaderless_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have no leader"
          description: "They are unavailable until a majority of replicas is back. See sentinel cluster status."
          runbook_url: "docs/runbook.md#sentinelnoleader"
      - alert: SentinelUnderReplicated
        expr: sum by (job) (sentinel_raft_under_replicated_partitions) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
          description: "Do not stop another node. sentinel_raft_follower_lag shows which node is lagging."
          runbook_url: "docs/runbook.md#sentinelunderreplicated"
      - alert: SentinelClockSkew
        expr: max by (job, node) (abs(sentinel_clock_skew_seconds)) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of node {{ $labels.node }} is wrong by {{ $value | humanizeDuration }}"
          description: "The cluster ignores it while a majority of the clocks is correct. Synchronize it with NTP."
          runbook_url: "docs/runbook.md#sentinelclockskew"
      - alert: SentinelDiskFull
        expr: sentinel_disk_free_bytes / sentinel_disk_size_bytes < 0.1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} free"
          description: "A full disk rejects produce requests. Lower retention.bytes or retention.ms of large topics."
          runbook_url: "docs/runbook.md#sentineldiskfull"
      - alert: SentinelDiskFillsUp
        expr: predict_linear(sentinel_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is predicted to be full within 24 hours"
          description: "Lower retention.bytes or retention.ms of growing topics."
          runbook_url: "docs/runbook.md#sentineldiskfillsup"
      - alert: SentinelGroupStuck
        expr: |
          max by (instance, group, topic) (sentinel_group_lag) > 0
          and max by (instance, group, topic) (time() - sentinel_group_advanced_timestamp_seconds) > 600
          and max by (instance, group, topic) (sentinel_group_lag_seconds) > 600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} has made no progress on {{ $labels.topic }} for 10 minutes and has lag"
          description: "sentinel groups describe {{ $labels.group }} shows the members and their last progress."
          runbook_url: "docs/runbook.md#sentinelgroupstuck"
      - alert: SentinelSlowDisk
        expr: |
          histogram_quantile(0.99, sum by (instance, le) (
            rate(sentinel_produce_step_duration_seconds_bucket{step="sync"}[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 fsync latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: "Slow syncs delay producers. The disk is too slow or is shared with other workloads."
          runbook_url: "docs/runbook.md#sentinelslowdisk"
      - alert: SentinelOverloaded
        expr: |
          histogram_quantile(0.99, sum by (instance, le) (rate(sentinel_event_loop_delay_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is saturating its event loop"
          description: "The p99 event loop delay is {{ $value | humanizeDuration }}. Larger batches reduce CPU usage."
          runbook_url: "docs/runbook.md#sentineloverloaded"
      - alert: SentinelCorruption
        expr: sentinel_partitions_corrupt > 0 or sentinel_scrub_corrupt_ranges > 0
        labels: { severity: warning }
        annotations:
          summary: "The scrubber found corrupt data on {{ $labels.instance }}"
          description: "sentinel log verify lists the corrupt ranges. Replace the disk while it is still readable."
          runbook_url: "docs/runbook.md#sentinelcorruption"
      - alert: SentinelCompactionFails
        expr: sentinel_cleaner_failed_partitions > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} cannot be compacted"
          description: "They will keep growing until compaction succeeds. Check the broker's log."
          runbook_url: "docs/runbook.md#sentinelcompactionfails"
      - alert: SentinelBucketFails
        expr: increase(sentinel_bucket_failures_total[5m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot access the object store"
          description: "The backup is falling behind and local disk usage is growing. Check the broker's log."
          runbook_url: "docs/runbook.md#sentinelbucketfails"
