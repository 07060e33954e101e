# Lets the Prometheus Operator scrape the cluster in kubernetes.yaml, under the job name "kiloraft".
# Apply this file in the cluster's namespace.
#
#   kiloraft cert create-client prometheus --ca-dir ca --certs-dir prometheus
#   kubectl create secret generic kiloraft-prometheus --from-file=prometheus
#   kubectl apply -f kubernetes-monitoring.yaml
#
# If authentication is enabled, the quota and rate limit alerts require a "prometheus" user with the root role.
#
# Load the alerts as a PrometheusRule, and the dashboard as a ConfigMap for the Grafana sidecar:
#
#   { printf 'apiVersion: monitoring.coreos.com/v1\nkind: PrometheusRule\nmetadata: {name: kiloraft}\nspec:\n'
#     sed 's/|kube-etcd//g; s/^/  /' prometheus-alerts.yaml; } | kubectl apply -f -
#   kubectl create configmap kiloraft-dashboard --from-file=grafana-dashboard.json
#   kubectl label configmap kiloraft-dashboard grafana_dashboard=1
#
# If your Prometheus selects monitors and rules by label (kube-prometheus-stack uses "release"), add that label to both.
#
# Generated from the chart by `make manifests`. Checksum: fdc950d1dc9f
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: kiloraft
spec:
  selector:
    matchLabels: {app: kiloraft}
  endpoints:
    - port: http
      interval: 15s
      scheme: https
      tlsConfig:
        serverName: kiloraft # Prometheus calls a pod's IP address, which no certificate has
        ca:
          secret: {name: kiloraft-prometheus, key: ca.crt}
        cert:
          secret: {name: kiloraft-prometheus, key: client.prometheus.crt}
        keySecret: {name: kiloraft-prometheus, key: client.prometheus.key}
      relabelings:
        # A pod keeps its name when it is restarted, and gets another address.
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        # Each cluster needs a job of its own, like kiloraft-staging.
        - {replacement: "kiloraft", targetLabel: job}
