{{- if and .Values.monitoring.enabled .Values.monitoring.rules -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "kiloraft.name" . }}
  {{- with .Values.monitoring.labels }}
  labels: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- /* Beside the chart, the job kube-etcd is Kubernetes' own etcd. */}}
spec: {{- .Files.Get "prometheus-alerts.yaml" | replace "|kube-etcd" "" | nindent 2 }}
{{- end }}
