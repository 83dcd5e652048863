rule_files: [sentinel_alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="sentinel",instance="a"}', values: "1 0 0 0 0" }
      - { series: 'sentinel_disk_free_bytes{instance="a"}', values: "5x20" }
      - { series: 'sentinel_disk_size_bytes{instance="a"}', values: "100x20" }
      - { series: 'sentinel_partitions_offline{instance="a"}', values: "0x20" }
    alert_rule_test:
      - eval_time: 4m
        alertname: SentinelDown
        exp_alerts:
          - exp_labels: { severity: critical, job: sentinel, instance: a }
            exp_annotations:
              summary: a is unreachable
              description: Check the broker's log. Crash recovery can take minutes on a broker with a lot of data.
              runbook_url: "docs/runbook.md#sentineldown"
      - eval_time: 10m
        alertname: SentinelDiskFull
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations:
              summary: The disk of a has 5% free
              description: A full disk rejects produce requests. Lower retention.bytes or retention.ms of large topics.
              runbook_url: "docs/runbook.md#sentineldiskfull"
      - { eval_time: 10m, alertname: SentinelPartitionOffline, exp_alerts: [] }
  - interval: 1m
    input_series:
      # Both groups have lag. Group `stalled` never advances, and group `slow` does.
      - { series: 'sentinel_group_lag{instance="a",group="stalled",topic="t",partition="0"}', values: "7x40" }
      - {
          series: 'sentinel_group_lag_seconds{instance="a",group="stalled",topic="t",partition="0"}',
          values: "0+60x40",
        }
      - series: 'sentinel_group_advanced_timestamp_seconds{instance="a",group="stalled",topic="t",partition="0"}'
        values: "0x40"
      - { series: 'sentinel_group_lag{instance="a",group="slow",topic="t",partition="0"}', values: "7x40" }
      - { series: 'sentinel_group_lag_seconds{instance="a",group="slow",topic="t",partition="0"}', values: "0+60x40" }
      - series: 'sentinel_group_advanced_timestamp_seconds{instance="a",group="slow",topic="t",partition="0"}'
        values: "0+60x40"
    alert_rule_test:
      - { eval_time: 9m, alertname: SentinelGroupStuck, exp_alerts: [] }
      - eval_time: 30m
        alertname: SentinelGroupStuck
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, group: stalled, topic: t }
            exp_annotations:
              summary: Group stalled has made no progress on t for 10 minutes and has lag
              description: sentinel groups describe stalled shows the members and their last progress.
              runbook_url: "docs/runbook.md#sentinelgroupstuck"
  - interval: 1m
    input_series:
      # Node c is partitioned from the majority. Ten minutes later the other nodes lose quorum too.
      - { series: 'sentinel_raft_leaderless_partitions{job="sentinel",instance="a"}', values: "0x10 9x10" }
      - { series: 'sentinel_raft_leaderless_partitions{job="sentinel",instance="c"}', values: "9x21" }
      - { series: 'sentinel_raft_under_replicated_partitions{job="sentinel",instance="a"}', values: "4x10" }
      - { series: 'sentinel_raft_under_replicated_partitions{job="sentinel",instance="b"}', values: "5x10" }
    alert_rule_test:
      - { eval_time: 3m, alertname: SentinelUnderReplicated, exp_alerts: [] }
      - { eval_time: 8m, alertname: SentinelNoLeader, exp_alerts: [] }
      - eval_time: 8m
        alertname: SentinelUnderReplicated
        exp_alerts:
          - exp_labels: { severity: warning, job: sentinel }
            exp_annotations:
              summary: 9 partitions are under-replicated
              description: Do not stop another node. sentinel_raft_follower_lag shows which node is lagging.
              runbook_url: "docs/runbook.md#sentinelunderreplicated"
      - eval_time: 15m
        alertname: SentinelNoLeader
        exp_alerts:
          - exp_labels: { severity: critical, job: sentinel }
            exp_annotations:
              summary: 9 partitions have no leader
              description: They are unavailable until a majority of replicas is back. See sentinel cluster status.
              runbook_url: "docs/runbook.md#sentinelnoleader"
  - interval: 1m
    input_series:
      # Two nodes report that node 3 is behind. Node 2 is within the limit, except briefly.
      - { series: 'sentinel_clock_skew_seconds{job="sentinel",instance="a",node="3"}', values: "-120x10" }
      - { series: 'sentinel_clock_skew_seconds{job="sentinel",instance="c",node="3"}', values: "-120x10" }
      - { series: 'sentinel_clock_skew_seconds{job="sentinel",instance="a",node="2"}', values: "59x7 90x2" }
    alert_rule_test:
      - { eval_time: 4m, alertname: SentinelClockSkew, exp_alerts: [] }
      - eval_time: 10m
        alertname: SentinelClockSkew
        exp_alerts:
          - exp_labels: { severity: warning, job: sentinel, node: "3" }
            exp_annotations:
              summary: The clock of node 3 is wrong by 2m 0s
              description: The cluster ignores it while a majority of the clocks is correct. Synchronize it with NTP.
              runbook_url: "docs/runbook.md#sentinelclockskew"
  - interval: 1m
    input_series:
      - { series: 'sentinel_bucket_failures_total{instance="always"}', values: "0+1x20" }
      - { series: 'sentinel_bucket_failures_total{instance="once"}', values: "0x17 3x3" }
    alert_rule_test:
      - eval_time: 20m
        alertname: SentinelBucketFails
        exp_alerts:
          - exp_labels: { severity: warning, instance: always }
            exp_annotations:
              summary: always cannot access the object store
              description: The backup is falling behind and local disk usage is growing. Check the broker's log.
              runbook_url: "docs/runbook.md#sentinelbucketfails"
