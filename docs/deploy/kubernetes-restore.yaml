# Restores the backup from kubernetes-backup.yaml into a new cluster created by kubernetes.yaml, using the same two
# secrets as the backup. By default, the latest revision is restored. For an earlier point, add an absolute time such as
# --time=2026-03-01T14:05:00Z. A relative time such as "10m ago" would change each time the Job retries.
# If several clusters have backed up to the location, the Job fails and lists their chains. Add one as --chain=CHAIN.
#
#   kubectl delete deployment kiloraft-backup    # it belongs to the lost cluster
#   kubectl apply -f kubernetes.yaml             # with empty volumes; do not start any clients yet
#   kubectl apply -f kubernetes-restore.yaml
#   kubectl logs -f job/kiloraft-restore
#
# Then start the clients, and apply kubernetes-backup.yaml again.
#
# Generated from the chart by `make manifests`. Checksum: bfca5c2b8344
apiVersion: batch/v1
kind: Job
metadata:
  name: kiloraft-restore
spec:
  backoffLimit: 10 # each pod continues where the last one ended
  template:
    metadata:
      labels: {app: kiloraft-restore}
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
                matchLabels: {app: kiloraft-restore}
      restartPolicy: Never # keeps the log of each attempt
      volumes:
        - name: certs
          secret:
            secretName: kiloraft-backup
            defaultMode: 0440 # a key that others can read is refused
        - name: secrets
          secret: {secretName: kiloraft-backup, defaultMode: 0440}
        - name: tmp
          emptyDir: {}
      containers:
        - name: restore
          image: "kiloraft:0.16.0"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          envFrom:
            - secretRef: {name: kiloraft-backup-s3}
          volumeMounts:
            - {name: certs, mountPath: /certs}
            - {name: secrets, mountPath: /secrets}
            - {name: tmp, mountPath: /tmp}
          args:
            - restore
            - --endpoints=kiloraft-0.kiloraft:7400,kiloraft-1.kiloraft:7400,kiloraft-2.kiloraft:7400
            - --certs-dir=/certs
            - --key-file=/secrets/backup.key
            - "--s3-endpoint=https://s3.example.org"
            - "--from=s3://backups/production-1"
            - --temp-dir=/tmp
          resources:
            requests: {cpu: "1", memory: 512Mi}
            limits: {memory: 512Mi}
