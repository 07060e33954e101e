# In these comments, NAME is the Helm release name, with "-kiloraft" appended unless it already contains "kiloraft".

image: # Build the image with `make release`.
  repository: kiloraft
  tag: "" # Defaults to the chart's appVersion.
  pullSecrets: [] # Names of image pull secrets.

# The number of Kiloraft nodes: either 1, or 3 or more. The number of replicas per shard is a separate cluster setting,
# placement.replicas, which defaults to 3.
replicas: 3
# The value of --memory. Each pod's memory request and limit are three times this value, so that the pod is not evicted
# under full load. The minimum, 256MiB, is enough for a small data set and a few hundred writes per second.
memory: 1GiB
cpu: "1" # The CPU request of each pod. No CPU limit is set.
logFormat: text # Either text or json.

# Installs an admission policy that pauses rollouts while any pod is not ready, and prevents a scale-down from removing
# nodes that still hold voters. Requires Kubernetes 1.30 or later, and permission to create cluster-scoped objects.
rolloutGuard: false

# Additional flags for `kiloraft start`. For example, to open a port for etcd clients that authenticate with a password:
# [--listen-client-urls=https://0.0.0.0:2379, --cert-file=/certs/node.crt, --key-file=/certs/node.key]
extraArgs: []

# Kubernetes does not allow these values to change in an existing StatefulSet. To expand the volumes, edit each volume
# claim, run `kubectl delete statefulset NAME --cascade=orphan`, and then run `helm upgrade` with the new size.
# The pods keep running.
storage:
  size: 100Gi
  className: "" # If empty, the default storage class is used.

# The name of a secret whose entry "keys" is the --store-key-file of all nodes. If empty, the stores are not encrypted.
# Nodes read the file only at startup, so run `kubectl rollout restart statefulset NAME` after you change the secret.
storeKeySecret: ""

separateMachines: true # Set to false to let pods share a Kubernetes node, for example in kind or minikube.
zones:
  required: false # If true, a pod stays pending unless the pods can be spread evenly across at least three zones.
  # Before Kubernetes 1.35, a pod cannot see its zone. Specify an image that contains sh and kubectl, and an init
  # container looks up the zone. Only that container receives a service account token, which can read Node objects.
  lookupImage: ""

certificates:
  # The name of a cert-manager issuer that includes ca.crt in its secrets. If empty, create the secrets yourself.
  # To switch a running cluster to cert-manager, use an issuer with the cluster's existing CA.
  # cert-manager creates NAME-node-tls, NAME-backup-tls, NAME-prometheus-tls and NAME-ops-tls. To run kiloraft commands,
  # save tls.crt and tls.key from NAME-ops-tls as client.ops.crt and client.ops.key.
  issuer: ""
  issuerKind: Issuer # Either Issuer or ClusterIssuer.
  extraDnsNames: [] # Additional names for the node certificate from cert-manager, such as a load balancer's host name.

backup:
  # The backup location, as s3://BUCKET/PREFIX. Each cluster needs its own location.
  # To stop backing up, clear this value, run `helm upgrade`, and then run `kiloraft backup stop`.
  to: ""
  endpoint: "" # The URL of an S3-compatible server. Leave empty for Amazon S3.
  region: ""
  keep: 7d
  rate: 100MiB/s
  serviceAccount: "" # A service account with an AWS IAM role, to use instead of the NAME-backup-s3 secret.
  # Additional flags for both backup and restore. The NAME-backup secret is mounted at /secrets.
  # Example: [--s3-ca-file=/secrets/s3-ca.crt]
  extraArgs: []

restore:
  enabled: false # Runs a Job that restores from backup.to. The Job fails if the cluster has already been written to.
  time: "" # The point in time to restore, such as 2026-03-01T14:05:00Z. Defaults to the latest revision.
  # Any backup chain of the cluster whose history is restored. Required if several clusters have backed up to backup.to,
  # as they have after an earlier restore. The Job then fails without changing anything, and its log lists the chains.
  chain: ""

monitoring:
  enabled: false # Creates a ServiceMonitor. Requires the Prometheus Operator.
  labels: {} # Labels that Prometheus uses to select monitors and rules, such as {release: kube-prometheus-stack}.
  job: "" # The scrape job name, which must start with "kiloraft". Defaults to kiloraft-NAMESPACE-RELEASE.
  # The rules and the dashboard cover every cluster that Prometheus scrapes, so only one Helm release needs them.
  rules: true # Creates a PrometheusRule.
  dashboard: true # Creates a ConfigMap for the Grafana sidecar.

# The following values apply to all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podSecurityContext:
  runAsUser: 1000
  runAsGroup: 1000
  runAsNonRoot: true
  fsGroup: 1000 # Lets each process write to its volume and read its secrets.
  fsGroupChangePolicy: OnRootMismatch # Avoids changing the owner and mode of every file each time a pod starts.
  seccompProfile: {type: RuntimeDefault}
