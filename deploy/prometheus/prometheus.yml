# Reads a broker's metrics. Copy `scrape_configs` and `rule_files` into your own.
global:
  scrape_interval: 15s
rule_files:
  - sentinel_alerts.yml
scrape_configs:
  - job_name: sentinel
    # Without the series of each partition: params: { collect: ["node,raft,groups"] }
    # A broker with a secret wants a token: authorization: { credentials_file: token }. Of a cluster, name every node.
    static_configs:
      - targets: ["localhost:8080"]
