# For a Prometheus that runs in the cluster of deploy/kubernetes/ and may list its pods (a ClusterRole with get, list and watch on
# pods). Alerts and dashboard need the job names pd and store. Discovery by prometheus.io annotations gives other names.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: pd
    kubernetes_sd_configs:
      - role: pod
    relabel_configs:
      # Each named port of a pod is a target of its own: keep only the client port of a member.
      - source_labels: [__meta_kubernetes_pod_label_app, __meta_kubernetes_pod_container_port_name]
        regex: pd;client
        action: keep
      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
  - job_name: store
    kubernetes_sd_configs:
      - role: pod
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_label_app, __meta_kubernetes_pod_container_port_name]
        regex: store;status
        action: keep
      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
