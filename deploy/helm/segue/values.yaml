# See docs/how-to/run-on-kubernetes.md.

image:
  # Required. Build deploy/Dockerfile and push it to your registry.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets with registry credentials.
  pullSecrets: []

# Number of shards, which is also the maximum number of nodes. Cannot change after the first start.
shards: 32

# The Secret that you create before installing, and the names of the files in it. It must also contain
# admin-password, and the router's public key under the name of routerKey followed by ".pub".
secret:
  # Defaults to the release name.
  name: ""
  # The first key is used and all are accepted.
  clusterKeys: [cluster.key]
  routerKey: router.key
  # Optional list of the only client keys that may connect.
  clientKeys: ""

nodes:
  # Drain nodes before you lower this number.
  replicas: 3
  # A process uses 80 % of limits.memory as its memory_limit. The memory request defaults to the limit.
  resources:
    requests: {cpu: 250m}
    limits: {memory: 1Gi}
  # Each node's volume. Kubernetes does not allow changes to these values after the installation.
  storage:
    size: 20Gi
    # Defaults to the cluster's default storage class.
    className: ""
  # Optional ReadWriteMany PersistentVolumeClaim, mounted at /backup for `segue backup --online`.
  backupClaim: ""
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}

routers:
  replicas: 2
  resources:
    requests: {cpu: 250m}
    limits: {memory: 1Gi}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}

# The Service that clients connect to.
service:
  type: ClusterIP
  annotations: {}

# The console and the HTTP API are always available through `kubectl port-forward`.
console:
  # Optional Secret of type kubernetes.io/tls. Adds HTTPS on port 15671 of the Service.
  tlsSecret: ""
  # Host names of the console, besides the Service's own names.
  allowedHosts: []

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach the routers' Service. The default is every pod in the namespace.
  # An empty list admits nobody.
  clients:
    - podSelector: {}
  # Peers that may reach port 15692, which has no login and whose metrics include queue names.
  monitoring:
    - podSelector: {}

# User and groups of all pods. Remove the numbers with null if your platform assigns them.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# Further sections of cluster.yaml; deploy/cluster.example.yaml lists the keys. A change restarts the pods.
config:
  logging:
    format: json
  timeouts:
    # A replaced router pod never returns under its old name, so do not wait the usual 15 minutes for it.
    router_absence: 1m
