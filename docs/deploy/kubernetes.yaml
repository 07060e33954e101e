# A three-node cluster. All nodes use the same command line: they bootstrap the cluster together, and a pod that loses
# its volume rejoins the existing cluster.
# Build the image with `make release`. Then push it and add your registry to the image name below, or load the image
# onto each Kubernetes node.
#
# The nodes share one certificate, which is stored in a secret. Its wildcards also cover pods that you add later.
# Replace "default" with your namespace. localhost and 127.0.0.1 are needed for kubectl port-forward.
#
#   kiloraft cert create-ca --certs-dir ca
#   kiloraft cert create-node '*.kiloraft' '*.kiloraft.default.svc' '*.kiloraft.default.svc.cluster.local' \
#     kiloraft kiloraft.default.svc kiloraft.default.svc.cluster.local localhost 127.0.0.1 --ca-dir ca --certs-dir node
#   kiloraft cert create-client ops --admin --ca-dir ca --certs-dir ops
#   kubectl create secret generic kiloraft-node --from-file=node
#   kubectl apply -f kubernetes.yaml
#
# Clients in the same namespace use kiloraft-0.kiloraft:7400,kiloraft-1.kiloraft:7400,kiloraft-2.kiloraft:7400.
# To add nodes, increase replicas. Leave the --join list unchanged, because three addresses are enough to find the
# cluster. Each pod needs a separate Kubernetes node. Before you decrease replicas, decommission the affected nodes
# (kiloraft node decommission). Afterward, delete their volume claims, because a decommissioned store cannot rejoin.
#
# Generated from the chart by `make manifests`. Checksum: 772cf9ce27ce
apiVersion: v1
kind: Service
metadata:
  name: kiloraft
  labels: {app: kiloraft}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other before they are ready
  selector: {app: kiloraft}
  ports:
    - {name: kiloraft, port: 7400}
    - {name: http, port: 7401}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kiloraft
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: kiloraft}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kiloraft
  annotations: {kiloraft/rollout: "601de6efae887549"}
spec:
  serviceName: kiloraft
  replicas: 3
  podManagementPolicy: Parallel # no node is ready without a majority, and the first start needs all
  selector:
    matchLabels: {app: kiloraft}
  template:
    metadata:
      labels: {app: kiloraft}
    spec:
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables would begin with KILORAFT_
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: kiloraft}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway # DoNotSchedule if every machine has a zone
          labelSelector:
            matchLabels: {app: kiloraft}
      containers:
        - name: kiloraft
          image: "kiloraft:0.16.0"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: ZONE # Kubernetes gives a pod its machine's zone from 1.35 on; before, this is empty
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
          args:
            - start
            - --store=/data/store
            - --certs-dir=/certs
            - --listen=0.0.0.0:7400
            - --http=0.0.0.0:7401
            - --advertise=$(POD_NAME).kiloraft:7400
            - --join=kiloraft-0.kiloraft:7400,kiloraft-1.kiloraft:7400,kiloraft-2.kiloraft:7400
            - --locality=zone=$(ZONE)
            - --memory=1GiB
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
            requests: {cpu: "1", memory: 3Gi} # a pod above its request is evicted first
            limits: {memory: 3Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: certs, mountPath: /certs}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: certs
          secret:
            secretName: kiloraft-node
            defaultMode: 0440 # a key that others can read is refused
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates: # the claims outlive their pods, and the StatefulSet
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
