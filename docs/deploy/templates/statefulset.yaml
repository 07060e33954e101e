{{- $name := include "kiloraft.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  annotations: {kiloraft/rollout: {{ include "kiloraft.rollout" . | sha256sum | trunc 16 | quote }}}
spec:
  serviceName: {{ $name }}
  replicas: {{ int .Values.replicas }}
  podManagementPolicy: Parallel # no node is ready without a majority, and the first start needs all
  selector:
    matchLabels: {app: {{ $name }}}
  {{- include "kiloraft.rollout" . }}
  volumeClaimTemplates: # the claims outlive their pods, and the StatefulSet
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}

{{- /* All whose change restarts pods. checks.yaml compares its checksum with that of the running StatefulSet. */}}
{{- define "kiloraft.rollout" }}
{{- $name := include "kiloraft.name" . }}
{{- $lookup := .Values.zones.lookupImage }}
{{- $limit := print (regexFind "^[0-9]+" .Values.memory | atoi | mul 3) (regexFind "[MG]i" .Values.memory) }}
  template:
    {{- include "kiloraft.pod" (list . $name) | nindent 4 }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          {{- if .Values.zones.required }}
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          {{- else }}
          whenUnsatisfiable: ScheduleAnyway # DoNotSchedule if every machine has a zone
          {{- end }}
          labelSelector:
            matchLabels: {app: {{ $name }}}
      {{- if $lookup }}
      serviceAccountName: {{ $name }}
      initContainers:
        - name: zone
          {{- include "kiloraft.container" $lookup | nindent 10 }}
          env:
            - name: MACHINE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          command:
            - sh
            - -ec
            - |
              zone=$$(kubectl get node "$MACHINE" -o jsonpath='{.metadata.labels.topology\.kubernetes\.io/zone}')
              echo "locality: zone=$zone" >/zone/config.yaml
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            - {name: zone, mountPath: /zone}
            - {name: token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount}
      {{- end }}
      containers:
        - name: kiloraft
          {{- include "kiloraft.container" (include "kiloraft.image" .) | nindent 10 }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if not $lookup }}
            - name: ZONE # Kubernetes gives a pod its machine's zone from 1.35 on; before, this is empty
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
          args:
            - start
            - --store=/data/store
            - --certs-dir=/certs
            - --listen=0.0.0.0:7400
            - --http=0.0.0.0:7401
            - --advertise=$(POD_NAME).{{ $name }}:7400
            - --join={{ include "kiloraft.endpoints" . }}
            {{- if eq (int .Values.replicas) 1 }}
            - --init-alone
            {{- end }}
            - {{ if $lookup }}--config=/zone/config.yaml{{ else }}--locality=zone=$(ZONE){{ end }}
            - --memory={{ .Values.memory }}
            {{- if eq .Values.logFormat "json" }}
            - --log-format=json
            {{- end }}
            {{- if .Values.storeKeySecret }}
            - --store-key-file=/store-key/keys
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ include "kiloraft.arg" . }}
            {{- end }}
          ports:
            - {name: kiloraft, containerPort: 7400}
            - {name: http, containerPort: 7401}
          livenessProbe: # passes while the node catches up or is cut off
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe: # passes when the node has caught up, so that the next one may be stopped
            httpGet: {path: /readyz, port: http, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: {{ quote .Values.cpu }}, memory: {{ $limit }}} # a pod above its request is evicted first
            limits: {memory: {{ $limit }}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: certs, mountPath: /certs}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.storeKeySecret }}
            - {name: store-key, mountPath: /store-key}
            {{- end }}
            {{- if $lookup }}
            - {name: zone, mountPath: /zone}
            {{- end }}
      volumes:
        {{- include "kiloraft.certs" (list . "node" "node") | nindent 8 }}
        - name: tmp
          emptyDir: {}
        {{- with .Values.storeKeySecret }}
        - name: store-key
          secret:
            secretName: {{ quote . }}
            defaultMode: 0440
            items: [{key: keys, path: keys}]
        {{- end }}
        {{- if $lookup }}
        - name: zone
          emptyDir: {}
        - name: token
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
{{- end }}
