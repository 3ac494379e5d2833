# A Prometheus configuration for a Segue cluster. List the metrics_listen address of every member.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: segue
    static_configs:
      - targets: ["r1:15692", "n1:15692", "n2:15692", "n3:15692"]
