{{- if and .Values.monitoring.enabled .Values.monitoring.rules -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "kiloraft.name" . }}
  {{- with .Values.monitoring.labels }}
  labels: {{- toYaml . | nindent 4 }}
  {{- end }}
spec: {{- .Files.Get "prometheus-alerts.yaml" | nindent 2 }}
{{- end }}
