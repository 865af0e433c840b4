# A complete configuration for a separate Prometheus. For an existing one, copy rule_files and the two jobs.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # Each member exports its own metrics, and the leader also those of the cluster. Scrape all members, and sum over them.
  - job_name: pd
    static_configs:
      - targets: ["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"]
  - job_name: store
    static_configs:
      - targets: ["10.0.0.11:20180", "10.0.0.12:20180", "10.0.0.13:20180"]
