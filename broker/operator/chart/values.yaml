# No image is published. Build one and push it to your registry.
image:
  repository: fluxmq-operator
  tag: ""  # The default is the chart's appVersion.
  pullPolicy: IfNotPresent
  pullSecrets: []  # Names of Secrets.

# The namespaces that the operator serves, which must exist. It can read all Secrets in them.
# If the list is empty, it serves all namespaces. No two installations may serve the same namespace.
watchNamespaces: []
# If one of those namespaces is deleted while the operator is down, the finalizers of its topics and users hold it.
# This lets the operator remove them later. It needs a ClusterRole that can change topics and users in all namespaces.
clusterWideCleanup: false
# The rights that 0.3.0 lacked: to try a pod in a dry run before a restart, and to create claims and NetworkPolicies.
# You can grant them only if you have them. With auto, a role from 0.3.0 stays as it is. Or always, or never.
newRights: auto

# One pod acts, and the others wait for its lease. The brokers keep running without any.
replicas: 1
logLevel: info  # Or debug, or error.

resources:
  requests:
    cpu: 50m
    memory: 100Mi
  limits:
    memory: 512Mi

# These go into the pod as they are. It serves /metrics on port 8080, without authentication.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
