{{- if .Values.monitoring.enabled }}
{{- $name := include "kiloraft.name" . }}
{{- $issued := not (empty .Values.certificates.issuer) }}
{{- $secret := print $name (ternary "-prometheus-tls" "-prometheus" $issued) }}
{{- $file := ternary "tls" "client.prometheus" $issued }}
{{- $job := .Values.monitoring.job | default (printf "kiloraft-%s-%s" .Release.Namespace .Release.Name) -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  {{- with .Values.monitoring.labels }}
  labels: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector:
    matchLabels: {app: {{ $name }}}
  endpoints:
    - port: http
      interval: 15s
      scheme: https
      tlsConfig:
        serverName: {{ $name }} # Prometheus calls a pod's IP address, which no certificate has
        ca:
          secret: {name: {{ $secret }}, key: ca.crt}
        cert:
          secret: {name: {{ $secret }}, key: {{ $file }}.crt}
        keySecret: {name: {{ $secret }}, key: {{ $file }}.key}
      relabelings:
        # A pod keeps its name when it is restarted, and gets another address.
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        # Each cluster needs a job of its own, like kiloraft-staging.
        - {replacement: {{ quote $job }}, targetLabel: job}
{{- end }}
