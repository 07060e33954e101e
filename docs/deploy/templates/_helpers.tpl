{{- define "kiloraft.name" -}}
{{ .Release.Name }}{{ if not (contains "kiloraft" .Release.Name) }}-kiloraft{{ end }}
{{- end }}

{{/* Three addresses find a cluster of any size. So from three on, a change of replicas restarts no pod. */}}
{{- define "kiloraft.endpoints" -}}
{{- range $ordinal := until (min 3 .Values.replicas | int) -}}
{{ if $ordinal }},{{ end }}{{ printf "%[1]s-%[2]d.%[1]s:7400" (include "kiloraft.name" $) $ordinal }}
{{- end }}
{{- end }}

{{/* An argument with a user's text. The kubelet would expand $(NAME) in it, and reads $$ as $. */}}
{{- define "kiloraft.arg" -}}
{{ replace "$" "$$" . | quote }}
{{- end }}

{{/* Not empty if the pods cannot learn their zone. */}}
{{- define "kiloraft.zoneIsUnknown" -}}
{{ if and (not .Values.zones.lookupImage) (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) }}true{{ end }}
{{- end }}

{{/* The start of a pod's template. It takes the root context and the pod's label. */}}
{{- define "kiloraft.pod" -}}
{{- $values := (first .).Values -}}
metadata:
  labels: {app: {{ last . }}}
  {{- with $values.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  terminationGracePeriodSeconds: 60
  automountServiceAccountToken: false
  enableServiceLinks: false # their variables would begin with KILORAFT_
  securityContext: {{- toYaml $values.podSecurityContext | nindent 4 }}
  {{- with $values.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}
  {{- with $values.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $values.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  {{- if $values.separateMachines }}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {app: {{ last . }}}
  {{- end }}
{{- end }}

{{- define "kiloraft.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* The fields that all containers have. It takes the image. */}}
{{- define "kiloraft.container" -}}
image: {{ quote . }}
imagePullPolicy: IfNotPresent
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The volume of --certs-dir. It takes the root context, the secret's suffix, and the name of the files. */}}
{{- define "kiloraft.certs" -}}
{{- $issuer := (first .).Values.certificates.issuer -}}
- name: certs
  secret:
    secretName: {{ include "kiloraft.name" (first .) }}-{{ index . 1 }}{{ if $issuer }}-tls{{ end }}
    defaultMode: 0440 # a key that others can read is refused
    {{- if $issuer }}
    items:
      - {key: ca.crt, path: ca.crt}
      - {key: tls.crt, path: {{ last . }}.crt}
      - {key: tls.key, path: {{ last . }}.key}
    {{- end }}
{{- end }}

{{/* What the pods of the backup and the restore share. It ends within the arguments, whose first is the command. */}}
{{- define "kiloraft.backupPod" -}}
{{- $root := first . }}
{{- $name := include "kiloraft.name" $root }}
{{- $backup := $root.Values.backup }}
{{- with $backup.serviceAccount -}}
serviceAccountName: {{ quote . }}
{{ end -}}
volumes:
  {{- include "kiloraft.certs" (list $root "backup" "client.backup") | nindent 2 }}
  - name: secrets
    secret: {secretName: {{ $name }}-backup, defaultMode: 0440}
  - name: tmp
    emptyDir: {}
containers:
  - name: {{ index . 1 }}
    {{- include "kiloraft.container" (include "kiloraft.image" $root) | nindent 4 }}
    {{- if not $backup.serviceAccount }}
    envFrom:
      - secretRef: {name: {{ $name }}-backup-s3}
    {{- end }}
    volumeMounts:
      - {name: certs, mountPath: /certs}
      - {name: secrets, mountPath: /secrets}
      - {name: tmp, mountPath: /tmp}
    args:
      {{- range rest . }}
      - {{ . }}
      {{- end }}
      - --endpoints={{ include "kiloraft.endpoints" $root }}
      - --certs-dir=/certs
      - --key-file=/secrets/backup.key
      {{- with $backup.endpoint }}
      - {{ include "kiloraft.arg" (print "--s3-endpoint=" .) }}
      {{- end }}
      {{- with $backup.region }}
      - {{ include "kiloraft.arg" (print "--s3-region=" .) }}
      {{- end }}
      {{- if $backup.serviceAccount }}
      - --s3-instance-role
      {{- end }}
      {{- range $backup.extraArgs }}
      - {{ include "kiloraft.arg" . }}
      {{- end }}
{{- end }}
