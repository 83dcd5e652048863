# What somebody must look at. Each says what to do; `promtool test rules sentinel_alerts.test.yml` tests them.
groups:
  - name: sentinel
    rules:
      - alert: SentinelDown
        expr: up{job="sentinel"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Look at its log. After a crash, a broker with much data needs minutes until it answers."
      - alert: SentinelPartitionOffline
        expr: sentinel_partitions_offline > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} are offline"
          description: "Their storage is damaged or has failed. The log and GET /v1/topics/<topic> say where."
      - alert: SentinelNoLeader
        expr: min by (job) (sentinel_raft_leaderless_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have no leader"
          description: "They take and give nothing until most of their nodes are back. sentinel cluster status names them."
      - alert: SentinelUnderReplicated
        expr: sum by (job) (sentinel_raft_under_replicated_partitions) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions lack a replica"
          description: "Stop no other node now. sentinel_raft_follower_lag says which one is behind."
      - alert: SentinelDiskFull
        expr: sentinel_disk_free_bytes / sentinel_disk_size_bytes < 0.1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left"
          description: "When it is full, producers are refused. Lower retention.bytes or retention.ms of large topics."
      - alert: SentinelDiskFillsUp
        expr: predict_linear(sentinel_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full within a day, if it goes on like this"
          description: "Lower retention.bytes or retention.ms of topics that grow."
      - alert: SentinelGroupStuck
        expr: |
          max by (instance, group, topic) (sentinel_group_lag) > 0
          and max by (instance, group, topic) (time() - sentinel_group_advanced_timestamp_seconds) > 600
          and max by (instance, group, topic) (sentinel_group_lag_seconds) > 600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} has read nothing of {{ $labels.topic }} for ten minutes, and is behind"
          description: "sentinel groups describe {{ $labels.group }} shows its members, their addresses and last progress."
      - alert: SentinelSlowDisk
        expr: |
          histogram_quantile(0.99, sum by (instance, le) (
            rate(sentinel_produce_step_duration_seconds_bucket{step="sync"}[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Syncs of {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          description: "Producers wait for them. The disk is too slow, or others use it, too."
      - alert: SentinelOverloaded
        expr: |
          histogram_quantile(0.99, sum by (instance, le) (rate(sentinel_event_loop_delay_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has more work than one processor does"
          description: "Every request waits for {{ $value | humanizeDuration }}. Larger batches cost less than many small ones."
      - alert: SentinelDamage
        expr: sentinel_partitions_corrupt > 0 or sentinel_scrub_corrupt_ranges > 0
        labels: { severity: warning }
        annotations:
          summary: "The scrub has found damage on the disk of {{ $labels.instance }}"
          description: "sentinel log verify names every place. Replace the disk while the data can still be copied."
      - alert: SentinelCompactionFails
        expr: sentinel_cleaner_failed_partitions > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} cannot be compacted"
          description: "They grow without bound. The log says why."
      - alert: SentinelBucketFails
        expr: increase(sentinel_bucket_failures_total[5m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use its bucket"
          description: "The backup grows old, and the disk keeps all that is not uploaded. The log says why."
