{{- if and .Values.monitoring.enabled .Values.monitoring.dashboard -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kiloraft.name" . }}-dashboard
  labels: {grafana_dashboard: "1"}
data:
  kiloraft.json: | {{- .Files.Get "grafana-dashboard.json" | replace "|kube-etcd" "" | nindent 4 }}
{{- end }}
