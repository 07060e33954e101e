{{- if .Values.restore.enabled }}
{{- $name := print (include "kiloraft.name" .) "-restore" -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
spec:
  backoffLimit: 10 # each pod continues where the last one ended
  template:
    {{- include "kiloraft.pod" (list . $name) | nindent 4 }}
      restartPolicy: Never # keeps the log of each attempt
      {{- include "kiloraft.backupPod" (list . "restore") | nindent 6 }}
            - {{ include "kiloraft.arg" (print "--from=" .Values.backup.to) }}
            - --temp-dir=/tmp
            {{- with .Values.restore.time }}
            - {{ include "kiloraft.arg" (print "--time=" .) }}
            {{- end }}
            {{- with .Values.restore.chain }}
            - {{ include "kiloraft.arg" (print "--chain=" .) }}
            {{- end }}
          resources:
            requests: {cpu: "1", memory: 512Mi}
            limits: {memory: 512Mi}
{{- end }}
