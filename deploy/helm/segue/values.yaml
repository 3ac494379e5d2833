# See docs/how-to/run-on-kubernetes.md.

image:
  # Required. Build deploy/Dockerfile and push it to your registry.
  repository: ""
  # Defaults to the chart's appVersion, which is "latest" in a checkout.
  tag: ""
  # Optional digest, such as sha256:..., which takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets with registry credentials.
  pullSecrets: []

# Labels for every object and pod.
commonLabels: {}

# The service account of nodes, routers and etcd members. Their containers get no token.
serviceAccount:
  # An existing account. If empty, the chart creates one that is named after the release.
  name: ""
  annotations: {}

# Number of shards, which is also the maximum number of nodes. `segue cluster apply` can raise it.
shards: 32

# The Secret with the keys, and the names of the files in it. It also contains admin-password, and the
# router's public key under the name of routerKey followed by ".pub".
secret:
  # An existing Secret. If empty, a Job generates a Secret named after the release, unless that exists.
  name: ""
  # The first key is used and all are accepted.
  clusterKeys: [cluster.key]
  routerKey: router.key
  # Optional list of the only client keys that may connect. This file is never generated.
  clientKeys: ""

nodes:
  # Jobs drain the nodes that leave before a release, and give new nodes their shards after it.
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
  # A label of the machines, such as topology.kubernetes.io/zone. Each node reads it when it starts, which needs a
  # ClusterRole. Replicas are placed in different zones. This only matters with more nodes than replication.factor.
  zoneLabel: ""
  # The remaining values customize the pods. `routers` and `etcd` accept them too.
  # The StatefulSet's updateStrategy, or for routers the Deployment's strategy.
  updateStrategy: {}
  podLabels: {}
  podAnnotations: {}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}
  # Unless empty, replaces the top-level topologySpread for these pods.
  topologySpread: []
  # Entries for the container's `env` and `volumeMounts`, and the pod's `volumes`. The setup Job gets those of the
  # nodes too, so create their Secrets and ConfigMaps before the release.
  extraEnv: []
  extraVolumeMounts: []
  extraVolumes: []
  # Entries for the pod's `containers` and `initContainers`.
  extraContainers: []
  extraInitContainers: []

routers:
  replicas: 2
  resources:
    requests: {cpu: 250m}
    limits: {memory: 1Gi}

# The Jobs that check the configuration, generate the Secrets, and drain or add nodes. They have the routers'
# nodeSelector, tolerations and priorityClassName.
setup:
  podLabels: {}
  podAnnotations: {}

# Replication is on if the release has an etcd, and cannot be turned off again. Further keys, such as min_in_sync, go
# under config.replication.
replication:
  # The number of copies of each message. `auto` is 3, or 1 with fewer than three nodes or without the chart's own etcd.
  # The setup Job asks for a number if `auto` would change an existing release, or keep one copy on several new nodes.
  factor: auto

etcd:
  # The number of etcd members that the chart runs: 0, 3 or 5. Cannot change once they have started.
  # `auto` is 3 if there is more than one copy and `endpoints` is empty, and otherwise 0.
  replicas: auto
  # The URLs of an existing etcd cluster, instead of `replicas`.
  endpoints: []
  # A Secret with ca.crt, tls.crt and tls.key. If empty, a Job generates RELEASE-etcd for the chart's own members.
  tlsSecret: ""
  # Set to false if an existing cluster needs no client certificate. The Secret then needs only ca.crt.
  clientCertificate: true
  # Optional Secret with the `username` and `password` for an existing cluster.
  credentialsSecret: ""
  # The remaining values apply to the chart's own members.
  resources:
    requests: {cpu: 100m}
    limits: {memory: 512Mi}
  storage: {size: 2Gi, className: ""}

# Topology spread constraints. The chart applies them separately to nodes, routers and etcd members.
topologySpread:
  - {topologyKey: kubernetes.io/hostname, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway}

# The Service that clients connect to.
service:
  type: ClusterIP
  annotations: {}
  # With the type NodePort or LoadBalancer, Local preserves the addresses of external clients.
  externalTrafficPolicy: Cluster
  # With the type LoadBalancer, the only CIDR ranges that may connect.
  loadBalancerSourceRanges: []
  # Addresses and CIDR ranges of load balancers that send the PROXY protocol or X-Forwarded-For.
  # See docs/how-to/use-a-load-balancer.md.
  trustedProxies: []

amqp:
  # Serves AMQP without TLS on port 5672 of the Service. Passwords then cross the network in clear.
  # One of true, false and auto, which is true unless console.tlsSecret is set.
  plain: auto

# The MQTT listeners. Other MQTT settings go in config.mqtt.
mqtt:
  # Serves MQTT on port 1883 of the Service, and with console.tlsSecret on port 8883.
  enabled: false
  # Serves MQTT over WebSocket on port 15675, and with console.tlsSecret on port 15676.
  websocket: false
  # Like amqp.plain, for ports 1883 and 15675.
  plain: auto

# The STOMP listeners. Other STOMP settings go in config.stomp.
stomp:
  # Serves STOMP on port 61613 of the Service, and with console.tlsSecret on port 61614.
  enabled: false
  # Serves STOMP over WebSocket on port 15674, and with console.tlsSecret on port 15673.
  websocket: false
  # Like amqp.plain, for ports 61613 and 15674.
  plain: auto

# The console and the HTTP API. The Service RELEASE-console serves them inside the cluster, on port 15672.
console:
  # Optional Secret of type kubernetes.io/tls. Replaces that port with HTTPS on port 15671 of both Services, and adds
  # AMQPS on port 5671. `kubectl port-forward` still reaches port 15672.
  tlsSecret: ""
  # Host names of the console, besides the Services' own names and ingress.host.
  allowedHosts: []

# An Ingress for the console and the HTTP API.
ingress:
  enabled: false
  host: ""
  className: ""
  annotations: {}
  # The Secret with the controller's certificate for `host`.
  tlsSecret: ""
  # With console.tlsSecret, the controller must reach the routers over HTTPS, unless this is true.
  plainBackend: false

# A ServiceMonitor for the Prometheus Operator. Add Prometheus's pods to networkPolicy.monitoring.
serviceMonitor:
  enabled: false
  # The labels by which your Prometheus selects ServiceMonitors.
  labels: {}

# Segue's alert rules for the Prometheus Operator. They apply to all of its clusters, so enable them in one release.
prometheusRule:
  enabled: false
  # The labels by which your Prometheus selects rules.
  labels: {}

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach the routers' Service. The default is every pod in the namespace.
  # An empty list admits nobody.
  clients:
    - podSelector: {}
  # Further peers that may reach only the console and the HTTP API, which require a login. The default is every pod
  # in the cluster, because autoscalers and ingress controllers run in namespaces of their own.
  management:
    - namespaceSelector: {}
  # Peers that may reach port 15692, which has no login and whose metrics include queue names. They may
  # also reach etcd's metrics on port 2381.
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

# A definitions file in RabbitMQ's format, as a mapping or as text (`--set-file definitions=FILE`). A change
# restarts the nodes, which create the missing objects, and apply changed users, permissions, policies and
# limits. See docs/how-to/manage-definitions.md.
definitions:

# Further sections of cluster.yaml; deploy/cluster.example.yaml lists the keys. A change restarts the pods.
# If the setup Job refuses them, `kubectl logs job/RELEASE-setup` shows the reason.
# For example, `moves: {automatic: off}` stops a cluster with replicas from balancing itself.
config:
  logging:
    format: json
  timeouts:
    # A replaced router pod never returns under its old name, so do not wait the usual 15 minutes for it.
    router_absence: 1m
