# Prometheus' configuration for a cluster of three nodes. Add its entries to yours, and put prometheus-alerts.yaml beside it.
#
#   kiloraft cert create-client prometheus --ca-dir ca --certs-dir /etc/prometheus/kiloraft
#   chown -R prometheus /etc/prometheus/kiloraft
#
# While authentication is on, the alerts on quotas and rates need a user "prometheus" with the role root.
#
# Each cluster is one job whose name begins with "kiloraft". The alerts and the dashboard tell clusters apart by it.
rule_files:
  - prometheus-alerts.yaml

scrape_configs:
  - job_name: kiloraft
    scrape_interval: 15s # the alerts need two samples a minute
    scheme: https # for nodes with --insecure: http, and no tls_config
    tls_config:
      ca_file: /etc/prometheus/kiloraft/ca.crt
      cert_file: /etc/prometheus/kiloraft/client.prometheus.crt
      key_file: /etc/prometheus/kiloraft/client.prometheus.key
    static_configs:
      # The address of --http of every node, under a name that its certificate has.
      - targets: [n1.example.org:7401, n2.example.org:7401, n3.example.org:7401]
