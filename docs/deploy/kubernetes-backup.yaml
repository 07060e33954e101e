# The continuous backup of the cluster of kubernetes.yaml. One pod backs up, and the other stands by.
# Set --to, which each cluster needs for itself, and --s3-endpoint. For Amazon's S3, give --s3-region instead.
#
# Keep copies of the key and of the credentials outside this Kubernetes cluster: without them nothing can be restored.
#
#   kiloraft cert create-client backup --admin --ca-dir ca --certs-dir backup
#   (umask 077; openssl rand -hex 32 >backup/backup.key)
#   kubectl create secret generic kiloraft-backup --from-file=backup
#   kubectl create secret generic kiloraft-backup-s3 --from-env-file=s3.env    # AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
#   kubectl apply -f kubernetes-backup.yaml
#
# To end the backup, delete the Deployment first, and then run `kiloraft backup stop`. A pod that is restarted begins again.
#
# Generated from the chart by `make manifests`. Checksum: f97178f13f89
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
          image: "kiloraft:0.11.0"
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
