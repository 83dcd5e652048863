# Scrapes a broker's metrics. Copy `scrape_configs` and `rule_files` into your Prometheus configuration.
global:
  scrape_interval: 15s
rule_files:
  - sentinel_alerts.yml
scrape_configs:
  - job_name: sentinel
    # To omit the per-partition series: params: { collect: ["node,raft,groups"] }
    # If authentication is enabled, add a token: authorization: { credentials_file: token }
    # For a cluster, list every node as a target.
    static_configs:
      - targets: ["localhost:8080"]
