# NAME is the release's name, with "-kiloraft" appended unless it contains "kiloraft".

image: # `make release` builds it
  repository: kiloraft
  tag: "" # default: the chart's appVersion
  pullSecrets: [] # names of secrets

replicas: 3 # nodes: 1, or at least 3; each shard has three replicas until you set placement.replicas
# --memory, a ceiling. A pod requests three times as much, so that it is not evicted under full load; that is its limit, too.
# The least, 256MiB, is enough for a small store with a few hundred writes a second.
memory: 1GiB
cpu: "1" # a pod's request; there is no limit
logFormat: text # or json

# An admission policy that pauses every rollout while a pod is not ready, and keeps voters from being scaled away.
# It needs Kubernetes 1.30, and the right to create objects outside the namespace.
rolloutGuard: false

# Further flags of `kiloraft start`. These open a port for etcd's clients that have a password:
# [--listen-client-urls=https://0.0.0.0:2379, --cert-file=/certs/node.crt, --key-file=/certs/node.key]
extraArgs: []

# Kubernetes refuses to change these in a StatefulSet. To grow the volumes, edit each claim, run
# `kubectl delete statefulset NAME --cascade=orphan`, and upgrade with the new size. The pods go on running.
storage:
  size: 100Gi
  className: "" # default: the default class

separateMachines: true # false lets nodes share a machine, as in kind or minikube
zones:
  required: false # true: a pod waits unless the pods then spread evenly over at least three zones
  # Before Kubernetes 1.35 a pod cannot see its zone. Name an image with sh and kubectl, and an init container looks
  # it up. Only that container gets a token, which may get Node objects.
  lookupImage: ""

certificates:
  # An issuer of cert-manager that puts ca.crt into its secrets. Without one, you create the secrets.
  # The secrets are NAME-node-tls, NAME-backup-tls, NAME-prometheus-tls, and NAME-ops-tls for you: commands take its
  # tls.crt and tls.key as client.ops.crt and client.ops.key. For a running cluster it must have the same authority.
  issuer: ""
  issuerKind: Issuer # or ClusterIssuer
  extraDnsNames: [] # for the issuer's certificate of the nodes, such as a load balancer's

backup:
  to: "" # s3://BUCKET/PREFIX, for this cluster alone. To end the backup, empty it, and then run `kiloraft backup stop`
  endpoint: "" # of a server other than Amazon's
  region: ""
  keep: 7d
  rate: 100MiB/s
  serviceAccount: "" # one that has a role at AWS, in place of the secret NAME-backup-s3
  extraArgs: [] # for the restore, too. The secret NAME-backup is at /secrets: [--s3-ca-file=/secrets/s3-ca.crt]

restore:
  enabled: false # a Job restores backup.to; it refuses a cluster that has been written
  time: "" # like 2026-03-01T14:05:00Z; default: the newest revision

monitoring:
  enabled: false # a ServiceMonitor; needs the Prometheus Operator
  labels: {} # by which your Prometheus selects monitors and rules, like {release: kube-prometheus-stack}
  job: "" # begins with "kiloraft"; default: kiloraft-NAMESPACE-RELEASE
  # Both cover all clusters that a Prometheus scrapes, so one release needs them.
  rules: true # a PrometheusRule
  dashboard: true # a ConfigMap for Grafana's sidecar

# For all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podSecurityContext:
  runAsUser: 1000
  runAsGroup: 1000
  runAsNonRoot: true
  fsGroup: 1000 # lets a process write its volume and read its secrets
  fsGroupChangePolicy: OnRootMismatch # else every start changes the owner and mode of every file
  seccompProfile: {type: RuntimeDefault}
