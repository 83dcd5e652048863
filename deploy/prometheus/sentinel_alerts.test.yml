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
              summary: a does not answer
              description: Look at its log. After a crash, a broker with much data needs minutes until it answers.
      - eval_time: 10m
        alertname: SentinelDiskFull
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations:
              summary: The disk of a has 5% left
              description: When it is full, producers are refused. Lower retention.bytes or retention.ms of large topics.
      - { eval_time: 10m, alertname: SentinelPartitionOffline, exp_alerts: [] }
  - interval: 1m
    input_series:
      # One group stands still since the beginning, the other goes on, and both have records to read.
      - { series: 'sentinel_group_lag{instance="a",group="still",topic="t",partition="0"}', values: "7x40" }
      - { series: 'sentinel_group_lag_seconds{instance="a",group="still",topic="t",partition="0"}', values: "0+60x40" }
      - series: 'sentinel_group_advanced_timestamp_seconds{instance="a",group="still",topic="t",partition="0"}'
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
          - exp_labels: { severity: warning, instance: a, group: still, topic: t }
            exp_annotations:
              summary: Group still has read nothing of t for ten minutes, and is behind
              description: sentinel groups describe still shows its members, their addresses and last progress.
  - interval: 1m
    input_series:
      # Node c is cut off, and the others go on without it. Ten minutes later they lose each other too.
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
              summary: 9 partitions lack a replica
              description: Stop no other node now. sentinel_raft_follower_lag says which one is behind.
      - eval_time: 15m
        alertname: SentinelNoLeader
        exp_alerts:
          - exp_labels: { severity: critical, job: sentinel }
            exp_annotations:
              summary: 9 partitions have no leader
              description: They take and give nothing until most of their nodes are back. sentinel cluster status names them.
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
              summary: always cannot use its bucket
              description: The backup grows old, and the disk keeps all that is not uploaded. The log says why.
