# A continuous backup of the cluster in kubernetes.yaml. One pod is active, and the other is a spare.
# Set --to to a location that no other cluster uses, and set --s3-endpoint. For Amazon S3, set --s3-region instead.
#
# Keep copies of the encryption key and the S3 credentials outside this Kubernetes cluster. A restore requires both.
#
#   kiloraft cert create-client backup --admin --ca-dir ca --certs-dir backup
#   (umask 077; openssl rand -hex 32 >backup/backup.key)
#   kubectl create secret generic kiloraft-backup --from-file=backup
#   kubectl create secret generic kiloraft-backup-s3 --from-env-file=s3.env    # AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
#   kubectl apply -f kubernetes-backup.yaml
#
# To stop backing up, delete the Deployment before you run `kiloraft backup stop`. Otherwise, a restarted pod starts
# the backup again.
#
# Generated from the chart by `make manifests`. Checksum: 4023c0f7e38e
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kiloraft-backup
spec:
  replicas: 2 # one backs up, and one stands by
  selector:
    matchLabels: {app: kiloraft-backup}
  template:
    metadata:
      labels: {app: kiloraft-backup}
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
                matchLabels: {app: kiloraft-backup}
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
        - name: backup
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
            - backup
            - run
            - --endpoints=kiloraft-0.kiloraft:7400,kiloraft-1.kiloraft:7400,kiloraft-2.kiloraft:7400
            - --certs-dir=/certs
            - --key-file=/secrets/backup.key
            - "--s3-endpoint=https://s3.example.org"
            - "--to=s3://backups/production-1"
            - --keep=7d
            - --rate=100MiB/s
          # There are no probes: a process can live and save nothing. The cluster raises the alarm.
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 512Mi}
