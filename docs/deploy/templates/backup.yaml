{{- if .Values.backup.to }}
{{- $name := print (include "kiloraft.name" .) "-backup" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
spec:
  replicas: {{ min 2 .Values.replicas }} # one backs up, and one stands by
  {{- if eq (int .Values.replicas) 1 }}
  strategy: {rollingUpdate: {maxUnavailable: 1}} # there may be no second machine for the new pod
  {{- end }}
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    {{- include "kiloraft.pod" (list . $name) | nindent 4 }}
      {{- include "kiloraft.backupPod" (list . "backup" "run") | nindent 6 }}
            - {{ include "kiloraft.arg" (print "--to=" .Values.backup.to) }}
            - --keep={{ .Values.backup.keep }}
            - --rate={{ .Values.backup.rate }}
            {{- if eq .Values.logFormat "json" }}
            - --log-format=json
            {{- end }}
          # There are no probes: a process can live and save nothing. The cluster raises the alarm.
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 512Mi}
{{- end }}
