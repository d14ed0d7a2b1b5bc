# The values of the fluxmq chart. docs/deploy/helm.md describes how to install and operate it.

# No image is published. Build one and push it to your registry.
image:
  repository: fluxmq
  tag: ""  # The default is the chart's appVersion.
  pullPolicy: IfNotPresent
  pullSecrets: []  # Names of Secrets.

# The number of brokers. A pod's ordinal is its node id.
replicas: 3
# How many of the first pods vote in the metadata quorum. It cannot change after the installation.
voters: 3
# To lower `replicas`, list the ids of the nodes that you have decommissioned.
decommissioned: []
# An admission policy that also refuses `kubectl scale` and Argo CD if they would remove other nodes than those.
# It needs Kubernetes 1.30, and the right to create ValidatingAdmissionPolicies and their bindings.
scaleGuard:
  enabled: false

# Each node's broker.rack. Set at most one of these.
racks:
  fromZone: false  # The zone of the pod's machine. It needs Kubernetes 1.35.
  byNode: []  # The racks of nodes 0, 1 and so on. It does not place the pods. A change restarts them in turn.

# Keys of server.properties (docs/reference/configuration.md), such as `num.partitions: 6`. A change restarts the pods in turn.
config: {}

# An upgrade cannot change these. The guide describes how to grow the volumes.
persistence:
  size: 20Gi
  storageClass: ""  # The default is the cluster's default class.
# Whether Helm lists the volume claims before it creates the StatefulSet: auto, always or never.
# With auto, it needs that right only if an earlier installation has left objects that raise a doubt.
listClaims: auto

# A Secret of yours with the key cluster-secret, and with SASL also node-password and admin-password.
# If it is empty, the chart generates them once. Set it if you use `helm template` or Argo CD.
existingSecret: ""

# TLS on the client and controller listeners. It cannot be turned on or off after the installation.
tls:
  enabled: false
  # A Secret with tls.crt, tls.key and ca.crt. If it is empty, the chart generates an authority and a certificate.
  existingSecret: ""

# SCRAM-SHA-512 and ACLs, with the super user `admin`. It cannot be turned on or off after the installation.
sasl:
  enabled: false
  superUsers: []  # Further ones, such as User:alice.
  # How a new cluster gets its first passwords: from files, or from arguments, which a machine's process list shows.
  # With auto, the chart takes files if it can see that they work. With `helm template` or Argo CD, set files.
  passwordsFrom: auto

# The REST API of the schema registry, on port 8081 of the Service. It has the TLS and the users of the client listener.
schemaRegistry:
  enabled: false

# The bucket of tiered storage (docs/operate/tiered-storage.md). Its other keys go into `config`.
tieredStorage:
  enabled: false
  endpoint: ""  # Such as https://s3.eu-west-1.amazonaws.com.
  bucket: ""
  region: ""  # The default is us-east-1.
  prefix: ""  # The default is fluxmq. Each cluster needs its own.
  pathStyle: false
  # static, web-identity, container or instance. For web-identity and container, also set serviceAccountName.
  credentials: static
  existingSecret: ""  # For static credentials: a Secret with the keys access-key-id and secret-access-key.

# A listener for clients outside Kubernetes, with one Service for each pod and one for bootstrapping.
external:
  enabled: false
  type: LoadBalancer  # Or NodePort.
  # The host that a node advertises, in which {id} stands for its id, as in kafka-{id}.example.com.
  # With NodePort, the default is the IP address of the pod's machine.
  host: ""
  # The name of the bootstrap Service in your DNS. The generated certificate includes it.
  bootstrapHost: ""
  port: 9094  # The port of the load balancers.
  nodePort: 30090  # The bootstrap port with NodePort. Node N gets this port plus 1 plus N.
  annotations: {}  # For each of the Services. In a value, {id} stands for the node's id, or for "bootstrap".
  sourceRanges: []  # The networks that the load balancers accept.
  # The Services' externalTrafficPolicy. With Local, Kubernetes keeps a client's address. The default is Cluster.
  trafficPolicy: ""
  allowWithoutSasl: false

# Closes the controller port to all other pods. Each list holds the `from` entries of a NetworkPolicy.
# An empty list admits the pods of the release's namespace.
networkPolicy:
  enabled: false
  clients: []  # For port 9092 and the schema registry.
  monitoring: []  # For port 9644, which has the metrics and the console.

# With OnDelete, a pod is updated only when you delete it.
updateStrategy: RollingUpdate
# How long an updated pod must be in sync before the next one is stopped. Clients reconnect meanwhile.
minReadySeconds: 10
terminationGracePeriodSeconds: 120

# Whether pods run on different machines: required, preferred or none.
antiAffinity: required

# A node's page cache counts towards a memory limit, so a low limit makes consumers read from the disk.
# A CPU limit also bounds the number of worker threads. Without one, a node has a worker for nearly every core.
resources:
  requests:
    cpu: 250m
    memory: 512Mi

# On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# These go into the pod as they are.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
serviceAccountName: ""  # It must exist. Its API token is not mounted.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# None of these three can change after the installation.
fullnameOverride: ""  # The name of the StatefulSet, and the prefix of all other names.
clusterDomain: cluster.local
clusterId: ""  # From `fluxmq format --random-uuid`. The default is derived from the namespace and the name.
