{{- /* Helm's own functions cannot put a role into a certificate. So no upgrade can replace one, either. */}}
{{- if .Values.certificates.issuer }}
{{- $name := include "kiloraft.name" . }}
{{- $roles := dict "node" "node" "ops" "admin" }}
{{- if .Values.backup.to }}{{ $_ := set $roles "backup" "admin" }}{{ end }}
{{- if .Values.monitoring.enabled }}{{ $_ := set $roles "prometheus" "client" }}{{ end }}
{{- range $owner, $role := $roles }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ $owner }}
spec:
  secretName: {{ $name }}-{{ $owner }}-tls
  issuerRef: {name: {{ quote $.Values.certificates.issuer }}, kind: {{ $.Values.certificates.issuerKind }}}
  privateKey: {algorithm: ECDSA}
  renewBefore: 1080h # 45 days of 90; the alert begins at 30
  commonName: {{ $owner }}
  uris: ["urn:kiloraft:role:{{ $role }}"]
  {{- if eq $role "node" }}
  usages: [digital signature, server auth, client auth]
  ipAddresses: [127.0.0.1]
  dnsNames:
    {{- range list "" (print "." $.Release.Namespace ".svc") (print "." $.Release.Namespace ".svc.cluster.local") }}
    - {{ print $name . | quote }}
    - {{ print "*." $name . | quote }}
    {{- end }}
    - localhost
    {{- range $.Values.certificates.extraDnsNames }}
    - {{ quote . }}
    {{- end }}
  {{- else }}
  usages: [digital signature, client auth]
  {{- end }}
{{- end }}
{{- end }}
