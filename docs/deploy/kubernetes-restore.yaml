# Restores what kubernetes-backup.yaml has saved into a new cluster of kubernetes.yaml. It uses the same two secrets.
#
#   kubectl delete deployment kiloraft-backup    # it belongs to the lost cluster
#   kubectl apply -f kubernetes.yaml             # with empty volumes; keep the clients away
#   kubectl apply -f kubernetes-restore.yaml
#   kubectl logs -f job/kiloraft-restore
#
# Then start the clients, and apply kubernetes-backup.yaml again.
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
      restartPolicy: Never # keeps the log of each attempt
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables would begin with KILORAFT_
      securityContext:
        runAsUser: 1000
        runAsGroup: 1000
        runAsNonRoot: true
        fsGroup: 1000 # lets the process read its secrets
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: restore
          image: kiloraft:0.8.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          envFrom:
            - secretRef: {name: kiloraft-backup-s3}
          args:
            - restore
            - --endpoints=kiloraft-0.kiloraft:7400,kiloraft-1.kiloraft:7400,kiloraft-2.kiloraft:7400
            - --certs-dir=/secrets
            - --key-file=/secrets/backup.key
            - --from=s3://backups/production-1
            - --s3-endpoint=https://s3.example.org
            - --temp-dir=/tmp
            # Without this line it restores the newest revision. "10m ago" would differ for each pod.
            # - --time=2026-03-01T14:05:00Z
          resources:
            requests: {cpu: "1", memory: 512Mi}
            limits: {memory: 512Mi}
          volumeMounts:
            - {name: secrets, mountPath: /secrets}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secrets
          secret:
            secretName: kiloraft-backup
            defaultMode: 0440 # a key that others can read is refused
        - name: tmp # for the keys that have changed since the full backup began
          emptyDir: {}
