{{- /* Refusals that values.schema.json cannot express, or not with a reason. This file renders nothing. */}}
{{- $name := include "kiloraft.name" . }}

{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) }}
{{- fail (printf "choose another release name: %s must begin with a letter, and have no dot and at most 52 characters" $name) }}
{{- end }}

{{- if eq (int .Values.replicas) 2 }}
{{- fail "replicas: give 1, or at least 3; two nodes lose their majority whenever one stops" }}
{{- end }}

{{- if eq (toString .Values.image.tag) "latest" }}
{{- fail "image.tag: give each build a tag of its own; with latest, a restarted pod could get another binary" }}
{{- end }}

{{- if and (contains "Mi" .Values.memory) (lt (regexFind "^[0-9]+" .Values.memory | atoi) 256) }}
{{- fail "memory: give at least 256MiB; a smaller node can exceed its pod's limit" }}
{{- end }}

{{- range .Values.extraArgs }}
{{- if regexMatch "^--(store|certs-dir|insecure|listen|http|advertise|join|init-alone|locality|config|memory)(=|$)" . }}
{{- fail (printf "extraArgs: remove %s, which conflicts with the chart's own flags" .) }}
{{- end }}
{{- end }}

{{- if and .Values.restore.enabled (not .Values.backup.to) }}
{{- fail "restore.enabled: set backup.to, the location to restore from" }}
{{- end }}

{{- if not (regexMatch `^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(Z|[-+]\d\d:\d\d))?$` (.Values.restore.time | default "")) }}
{{- fail "restore.time: give a time like 2026-03-01T14:05:00Z; a relative one would differ for each attempt" }}
{{- end }}

{{- /* Each of three nodes has all shards, so only the scheduler needs their zones. */}}
{{- if and .Values.zones.required (gt (int .Values.replicas) 3) (include "kiloraft.zoneIsUnknown" .) }}
{{- fail "zones.required: set zones.lookupImage; before Kubernetes 1.35 a pod cannot see its zone, so one zone could get all replicas of a shard" }}
{{- end }}

{{- /*
A rollout restarts the pods from the highest ordinal down. It waits for those that it has passed, and looks neither at
lower ones nor at the disruption budget. So it must not begin while a pod is down and a higher one serves.
A decommissioned node ends, and does not start again. So a pod that is ready still has votes.
*/}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $running := dig "spec" "replicas" 0 $set | int }}
{{- $changes := ne (dig "metadata" "annotations" "kiloraft/rollout" "" $set) (include "kiloraft.rollout" . | sha256sum | trunc 16) }}
{{- $rolls := and $changes (ne (dig "spec" "updateStrategy" "type" "" $set) "OnDelete") }}
{{- $down := "" }}
{{- range $ordinal := until $running }}
{{- $pod := printf "%s-%d" $name $ordinal }}
{{- $found := lookup "v1" "Pod" $.Release.Namespace $pod }}
{{- $ready := false }}
{{- range dig "status" "conditions" list $found }}
{{- $ready = or $ready (and (eq .type "Ready") (eq .status "True")) }}
{{- end }}
{{- if and $ready (ge $ordinal (int $.Values.replicas)) }}
{{- fail (printf "replicas: %s still serves; keep replicas at %d, or first run `kiloraft node decommission` for its node" $pod $running) }}
{{- else if or (not $ready) (dig "metadata" "deletionTimestamp" "" $found) }}
{{- $down = $pod }}
{{- else if and $rolls $down }}
{{- $patch := printf `kubectl -n %s patch statefulset %s -p '{"spec":{"updateStrategy":%%s}}'` $.Release.Namespace $name }}
{{- $pause := printf $patch `{"type":"OnDelete","rollingUpdate":null}` }}
{{- $resume := printf $patch `{"type":"RollingUpdate","rollingUpdate":{"partition":0}}` }}
{{- fail (printf "%[1]s is not ready, and this change would stop %[2]s too, which can cost the majority. Wait for %[1]s. If it needs the change, run `%[3]s`, upgrade, and delete it; when it is ready, run `%[4]s`" $down $pod $pause $resume) }}
{{- end }}
{{- end }}
