# The continuous backup of the cluster of kubernetes.yaml. One pod backs up, and the other stands by.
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
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kiloraft-backup
spec:
  replicas: 2
  selector:
    matchLabels: {app: kiloraft-backup}
  template:
    metadata:
      labels: {app: kiloraft-backup}
    spec:
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: kiloraft-backup}
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables would begin with KILORAFT_
      securityContext:
        runAsUser: 1000
        runAsGroup: 1000
        runAsNonRoot: true
        fsGroup: 1000 # lets the process read its secrets
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: backup
          image: kiloraft:0.8.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          envFrom:
            - secretRef: {name: kiloraft-backup-s3}
          args:
            - backup
            - run
            - --endpoints=kiloraft-0.kiloraft:7400,kiloraft-1.kiloraft:7400,kiloraft-2.kiloraft:7400
            - --certs-dir=/secrets
            - --key-file=/secrets/backup.key
            - --to=s3://backups/production-1 # each cluster needs its own, also a restored one
            - --s3-endpoint=https://s3.example.org # for Amazon's S3, give --s3-region instead
            - --keep=7d
            - --rate=100MiB/s
          # There are no probes: a process can live and save nothing. The cluster raises the alarm.
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 512Mi}
          volumeMounts:
            - {name: secrets, mountPath: /secrets}
      volumes:
        - name: secrets
          secret:
            secretName: kiloraft-backup
            defaultMode: 0440 # a key that others can read is refused
