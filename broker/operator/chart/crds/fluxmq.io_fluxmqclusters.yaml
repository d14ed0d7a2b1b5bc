---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: fluxmqclusters.fluxmq.io
spec:
  group: fluxmq.io
  names:
    categories:
    - fluxmq
    kind: FluxmqCluster
    listKind: FluxmqClusterList
    plural: fluxmqclusters
    shortNames:
    - fmq
    singular: fluxmqcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.nodes
      name: Nodes
      type: integer
    - jsonPath: .status.readyNodes
      name: Ready
      type: integer
    - jsonPath: .status.updatedNodes
      name: Updated
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Available")].status
      name: Available
      type: string
    - jsonPath: .status.conditions[?(@.type=="Blocked")].status
      name: Blocked
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=="Progressing")].message
      name: Status
      type: string
    - jsonPath: .status.bootstrapServers
      name: Bootstrap
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: FluxmqCluster is a cluster of fluxmq nodes. Deleting it keeps
          the volume claims and the Secrets.
        properties:
          apiVersion:
            description: |-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: |-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          spec:
            description: FluxmqClusterSpec is the cluster that the user wants.
            properties:
              allowDataLoss:
                description: The keys of `config` that may change even if that can
                  delete records, as a shorter retention does.
                items:
                  maxLength: 249
                  type: string
                maxItems: 32
                type: array
                x-kubernetes-list-type: set
              clusterDomain:
                default: cluster.local
                description: The DNS domain of the Kubernetes cluster. It cannot change.
                maxLength: 63
                type: string
                x-kubernetes-validations:
                - message: clusterDomain must be a DNS name.
                  rule: '!format.dns1123Subdomain().validate(self).hasValue()'
                - message: clusterDomain cannot change, because the voters' addresses
                    contain it.
                  rule: self == oldSelf
              config:
                additionalProperties:
                  description: ConfigValue is the value of a key of a broker or a
                    topic. It has one line.
                  maxLength: 4096
                  type: string
                  x-kubernetes-validations:
                  - message: A value of config must be one line without control characters.
                    rule: '!self.matches(''[[:cntrl:]]'')'
                default: {}
                description: |-
                  Keys of `server.properties`, with quoted values. Unless a key is dynamic, a change restarts the pods in turn. For a
                  password, the value `${dir:/etc/fluxmq/mounts/SECRET:KEY}` reads a key of one of the `secretMounts`.
                maxProperties: 256
                type: object
                x-kubernetes-validations:
                - messageExpression: '''config cannot set %s, because the operator
                    derives it from pools.''.format([self.filter(k, k in [''node.id'',
                    ''broker.id'', ''broker.rack'', ''process.roles'', ''controller.quorum.voters'',
                    ''controller.quorum.bootstrap.servers'', ''controller.quorum.auto.join.enable''])[0]])'
                  rule: '!self.exists(k, k in [''node.id'', ''broker.id'', ''broker.rack'',
                    ''process.roles'', ''controller.quorum.voters'', ''controller.quorum.bootstrap.servers'',
                    ''controller.quorum.auto.join.enable''])'
                - messageExpression: '''config cannot set %s, because the data must
                    stay on the volume.''.format([self.filter(k, k in [''log.dir'',
                    ''log.dirs'', ''metadata.log.dir'', ''adopt.log.dirs''])[0]])'
                  rule: '!self.exists(k, k in [''log.dir'', ''log.dirs'', ''metadata.log.dir'',
                    ''adopt.log.dirs''])'
                - messageExpression: '''config cannot set %s, because the operator
                    sets up the listeners.''.format([self.filter(k, k in [''listeners'',
                    ''advertised.listeners'', ''host'', ''port'', ''controller.listener.names'',
                    ''inter.broker.listener.name'', ''listener.security.protocol.map'',
                    ''security.inter.broker.protocol'', ''metrics.listener'', ''metrics.security.protocol'',
                    ''schema.registry.listener'', ''schema.registry.security.protocol''])[0]])'
                  rule: '!self.exists(k, k in [''listeners'', ''advertised.listeners'',
                    ''host'', ''port'', ''controller.listener.names'', ''inter.broker.listener.name'',
                    ''listener.security.protocol.map'', ''security.inter.broker.protocol'',
                    ''metrics.listener'', ''metrics.security.protocol'', ''schema.registry.listener'',
                    ''schema.registry.security.protocol''])'
                - messageExpression: '''config cannot set %s, because the operator
                    derives it from tls and sasl.''.format([self.filter(k, k in [''cluster.secret'',
                    ''allow.insecure.peers'', ''controller.plaintext.mode'', ''tls.enable'',
                    ''ssl.client.auth'', ''authorizer.class.name'', ''super.users'',
                    ''sasl.mechanism.inter.broker.protocol'', ''sasl.mechanism.controller.protocol''])[0]])'
                  rule: '!self.exists(k, k in [''cluster.secret'', ''allow.insecure.peers'',
                    ''controller.plaintext.mode'', ''tls.enable'', ''ssl.client.auth'',
                    ''authorizer.class.name'', ''super.users'', ''sasl.mechanism.inter.broker.protocol'',
                    ''sasl.mechanism.controller.protocol''])'
                - messageExpression: '''config cannot set %s, because the nodes and
                    the operator connect with it.''.format([self.filter(k, k.matches(''^(config[.]providers|listener[.]name[.](internal|controller)[.]|ssl[.](certificate|key|keystore|truststore)[.])''))[0]])'
                  rule: '!self.exists(k, k.matches(''^(config[.]providers|listener[.]name[.](internal|controller)[.]|ssl[.](certificate|key|keystore|truststore)[.])''))'
                - message: sasl.enabled.mechanisms in config must include SCRAM-SHA-512,
                    with which the nodes log in.
                  rule: '!(''sasl.enabled.mechanisms'' in self) || self[''sasl.enabled.mechanisms''].contains(''SCRAM-SHA-512'')'
                - messageExpression: '''The value of %s in config can use a provider
                    only as ${dir:/etc/fluxmq/mounts/SECRET:KEY}.''.format([self.filter(k,
                    self[k].contains(''${'') && !self[k].matches(r''^[$][{]dir:/etc/fluxmq/mounts/\w[\w.-]*:\w[\w.-]*[}]$''))[0]])'
                  rule: '!self.exists(k, self[k].contains(''${'') && !self[k].matches(r''^[$][{]dir:/etc/fluxmq/mounts/\w[\w.-]*:\w[\w.-]*[}]$''))'
                - messageExpression: '''The value of %s in config cannot use a provider,
                    because it is not a password.''.format([self.filter(k, self[k].contains(''${'')
                    && !k.matches(''[.](password|secret|jaas[.]config|keystore[.]key|access[.]key|access[.]key[.]id)$''))[0]])'
                  rule: '!self.exists(k, self[k].contains(''${'') && !k.matches(''[.](password|secret|jaas[.]config|keystore[.]key|access[.]key|access[.]key[.]id)$''))'
                - message: sasl.enabled.mechanisms in config cannot include PLAIN,
                    which would accept the first passwords of the super users for
                    ever.
                  rule: '!self.exists(k, k.endsWith(''sasl.enabled.mechanisms'') &&
                    self[k].matches(''(?i)plain''))'
                - messageExpression: '''The key %s of config must have at most 249
                    lower-case letters, digits, dots, dashes and underscores.''.format([self.filter(k,
                    !k.matches(''^[a-z0-9][a-z0-9._-]{0,248}$''))[0]])'
                  rule: '!self.exists(k, !k.matches(''^[a-z0-9][a-z0-9._-]{0,248}$''))'
              existingClusterId:
                description: The id of the cluster that the volumes hold. If its credentials
                  are lost, the operator makes new ones.
                pattern: ^[A-Za-z0-9_-]{22}$
                type: string
              external:
                default:
                  enabled: false
                  type: LoadBalancer
                description: A listener for clients outside Kubernetes, with one Service
                  for each broker and one for bootstrapping.
                properties:
                  allowWithoutSasl:
                    description: Permits the listener although SASL is off. Anyone
                      who reaches the port can then read and delete all topics.
                    type: boolean
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of each Service. In a value, `{id}` stands
                      for the node's id, or for `bootstrap`.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: annotations has a key that is not a valid name in Kubernetes.
                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                  bootstrapHost:
                    description: The name of the bootstrap Service in your DNS. The
                      generated certificate includes it.
                    maxLength: 253
                    type: string
                    x-kubernetes-validations:
                    - message: bootstrapHost must be a DNS name or an IPv4 address,
                        without a port.
                      rule: '!format.dns1123Subdomain().validate(self).hasValue()'
                  enabled:
                    default: false
                    description: Whether the listener exists.
                    type: boolean
                  externalTrafficPolicy:
                    default: Cluster
                    description: |-
                      With Local, host ACLs, address quotas and the audit log see the client's address instead of a machine's. A node port
                      then works only on the machine of its pod.
                    enum:
                    - Cluster
                    - Local
                    type: string
                  host:
                    description: |-
                      The host that a broker advertises, in which `{id}` stands for its id, as in `kafka-{id}.example.com`. With NodePort,
                      the default is the IP address of the pod's machine.
                    maxLength: 240
                    type: string
                    x-kubernetes-validations:
                    - message: host must be a DNS name or an IPv4 address, without
                        a port.
                      rule: '!format.dns1123Subdomain().validate(self.replace(''{id}'',
                        ''0'')).hasValue()'
                  nodePort:
                    default: 30090
                    description: The bootstrap port with NodePort. Node N gets this
                      port plus 1 plus N.
                    format: int32
                    maximum: 65535
                    minimum: 1
                    type: integer
                  port:
                    default: 9094
                    description: The port of the load balancers.
                    format: int32
                    maximum: 65535
                    minimum: 1
                    type: integer
                  sourceRanges:
                    description: The networks that the load balancers accept.
                    items:
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - message: Each of sourceRanges must be a network, such as 192.0.2.0/24.
                        rule: isCIDR(self)
                    maxItems: 64
                    type: array
                  type:
                    default: LoadBalancer
                    description: The type of the Services.
                    enum:
                    - LoadBalancer
                    - NodePort
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .host
                  message: Each broker has its own load balancer, so external.host
                    must contain {id}, as in kafka-{id}.example.com.
                  rule: '!self.enabled || self.type != ''LoadBalancer'' || has(self.host)
                    && self.host.contains(''{id}'')'
                - fieldPath: .sourceRanges
                  message: external.sourceRanges has no effect with NodePort. Remove
                    it, or set the type LoadBalancer.
                  rule: self.type != 'NodePort' || !has(self.sourceRanges) || size(self.sourceRanges)
                    == 0
              featureLevel:
                description: |-
                  The level to which the feature `fluxmq.version` is raised once all pods are updated. That cannot be undone. If the
                  field is not set, the level stays as it is.
                format: int32
                maximum: 32767
                minimum: 1
                type: integer
              image:
                description: The image of the nodes. A change restarts the pods in
                  turn.
                maxLength: 512
                type: string
                x-kubernetes-validations:
                - message: image must be a reference such as registry.example.com/fluxmq:1.0.
                  rule: self.matches('^[A-Za-z0-9][A-Za-z0-9._:/@-]*$')
              imagePullPolicy:
                default: IfNotPresent
                description: When Kubernetes pulls the image.
                enum:
                - Always
                - IfNotPresent
                - Never
                type: string
              imagePullSecrets:
                description: The Secrets with which Kubernetes pulls the image.
                items:
                  description: |-
                    LocalObjectReference contains enough information to let you locate the
                    referenced object inside the same namespace.
                  properties:
                    name:
                      default: ""
                      description: |-
                        Name of the referent.
                        This field is effectively required, but due to backwards compatibility is
                        allowed to be empty. Instances of this type with an empty value here are
                        almost certainly wrong.
                        More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names
                      type: string
                  type: object
                  x-kubernetes-map-type: atomic
                maxItems: 16
                type: array
              minReadySeconds:
                default: 30
                description: How long all other pods must have been ready before a
                  serving pod is stopped. Clients reconnect meanwhile.
                format: int32
                maximum: 3600
                minimum: 0
                type: integer
              monitoring:
                description: How Prometheus finds the nodes, which always serve their
                  metrics on port 9644.
                properties:
                  labels:
                    additionalProperties:
                      type: string
                    description: The labels by which your Prometheus selects the PodMonitor.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: labels has a key that is not a valid name in Kubernetes.
                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                  podMonitor:
                    description: Whether the operator creates a PodMonitor. That needs
                      the Prometheus operator.
                    type: boolean
                type: object
              moveBytesPerSecond:
                description: |-
                  The bytes per second that each node may send and fetch while replicas are moved, or 0 for no limit. It must exceed
                  what producers write. The default is 50 MiB. A change starts the running moves again.
                format: int64
                minimum: 0
                type: integer
              networkPolicy:
                description: Which pods may connect to the nodes.
                properties:
                  clients:
                    description: The `from` entries for port 9092 and the schema registry.
                      The default is the pods of the namespace.
                    items:
                      description: |-
                        NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of
                        fields are allowed
                      properties:
                        ipBlock:
                          description: |-
                            ipBlock defines policy on a particular IPBlock. If this field is set then
                            neither of the other fields can be.
                          properties:
                            cidr:
                              description: |-
                                cidr is a string representing the IPBlock
                                Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: |-
                                except is a slice of CIDRs that should not be included within an IPBlock
                                Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                                Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows
                            standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects
                            the pods matching podSelector in the namespaces selected by namespaceSelector.
                            Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: |-
                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: |-
                                      operator represents a key's relationship to a set of values.
                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: |-
                                      values is an array of string values. If the operator is In or NotIn,
                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                      the values array must be empty. This array is replaced during a strategic
                                      merge patch.
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: |-
                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label
                            selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects
                            the pods matching podSelector in the Namespaces selected by NamespaceSelector.
                            Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: |-
                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: |-
                                      operator represents a key's relationship to a set of values.
                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: |-
                                      values is an array of string values. If the operator is In or NotIn,
                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                      the values array must be empty. This array is replaced during a strategic
                                      merge patch.
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: |-
                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                      type: object
                    maxItems: 64
                    type: array
                  enabled:
                    description: |-
                      Whether the operator creates a NetworkPolicy. It admits the nodes, the Jobs, the operator, the peers below, and
                      anyone to the external listener. It does not restrict outgoing connections.
                    type: boolean
                  monitoring:
                    description: The `from` entries for port 9644. The default is
                      the pods of the namespace.
                    items:
                      description: |-
                        NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of
                        fields are allowed
                      properties:
                        ipBlock:
                          description: |-
                            ipBlock defines policy on a particular IPBlock. If this field is set then
                            neither of the other fields can be.
                          properties:
                            cidr:
                              description: |-
                                cidr is a string representing the IPBlock
                                Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: |-
                                except is a slice of CIDRs that should not be included within an IPBlock
                                Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                                Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows
                            standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects
                            the pods matching podSelector in the namespaces selected by namespaceSelector.
                            Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: |-
                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: |-
                                      operator represents a key's relationship to a set of values.
                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: |-
                                      values is an array of string values. If the operator is In or NotIn,
                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                      the values array must be empty. This array is replaced during a strategic
                                      merge patch.
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: |-
                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label
                            selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects
                            the pods matching podSelector in the Namespaces selected by NamespaceSelector.
                            Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: |-
                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: |-
                                      operator represents a key's relationship to a set of values.
                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: |-
                                      values is an array of string values. If the operator is In or NotIn,
                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                      the values array must be empty. This array is replaced during a strategic
                                      merge patch.
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: |-
                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                      type: object
                    maxItems: 64
                    type: array
                type: object
              paused:
                description: If it is true, the operator takes no further step, and
                  changes no topic or user.
                type: boolean
              pools:
                description: The groups of nodes. Each is one StatefulSet. If you
                  remove a pool, its nodes are emptied first.
                items:
                  description: Pool is a group of equal nodes with consecutive ids.
                  properties:
                    firstId:
                      default: 0
                      description: The id of the first node. Leave a gap after the
                        previous pool, so that it can grow. It cannot change.
                      format: int32
                      maximum: 99000
                      minimum: 0
                      type: integer
                      x-kubernetes-validations:
                      - message: firstId cannot change, because each volume belongs
                          to a node id.
                        rule: self == oldSelf
                    name:
                      description: |-
                        The name of the pool, which is part of the names of its pods and claims. It has no dash, so that these differ
                        from those of other clusters.
                      maxLength: 15
                      type: string
                      x-kubernetes-validations:
                      - message: A pool's name must start with a letter and have only
                          lower-case letters and digits.
                        rule: self.matches('^[a-z][a-z0-9]*$')
                    podTemplate:
                      default: {}
                      description: Further settings of the pods. A change restarts
                        them in turn.
                      properties:
                        annotations:
                          additionalProperties:
                            type: string
                          description: Further annotations of the pods.
                          maxProperties: 32
                          type: object
                          x-kubernetes-validations:
                          - message: annotations has a key that is not a valid name
                              in Kubernetes.
                            rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                          - message: annotations cannot have the prefix fluxmq.io/,
                              which the operator uses.
                            rule: '!self.exists(k, k.startsWith(''fluxmq.io/''))'
                        antiAffinity:
                          default: required
                          description: Whether the pods of the cluster run on different
                            machines.
                          enum:
                          - required
                          - preferred
                          - none
                          type: string
                        labels:
                          additionalProperties:
                            type: string
                          description: Further labels of the pods.
                          maxProperties: 32
                          type: object
                          x-kubernetes-validations:
                          - message: labels has a key that is not a valid name in
                              Kubernetes.
                            rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                          - messageExpression: '''labels cannot set %s, because the
                              operator or Kubernetes sets it.''.format([self.filter(k,
                              k.matches(''^(fluxmq.io/|(apps|batch|statefulset).kubernetes.io/|app.kubernetes.io/(name|instance|component|managed-by)$|controller-revision-hash$)''))[0]])'
                            rule: '!self.exists(k, k.matches(''^(fluxmq.io/|(apps|batch|statefulset).kubernetes.io/|app.kubernetes.io/(name|instance|component|managed-by)$|controller-revision-hash$)''))'
                        nodeSelector:
                          additionalProperties:
                            type: string
                          description: The labels that a pod's machine must have.
                          maxProperties: 32
                          type: object
                          x-kubernetes-validations:
                          - message: nodeSelector has a key that is not a valid name
                              in Kubernetes.
                            rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                        priorityClassName:
                          description: The priority class of the pods.
                          maxLength: 253
                          type: string
                          x-kubernetes-validations:
                          - message: priorityClassName must be the name of a priority
                              class.
                            rule: '!format.dns1123Subdomain().validate(self).hasValue()'
                        secretMounts:
                          description: Names of Secrets. Each is mounted at `/etc/fluxmq/mounts/NAME`.
                          items:
                            maxLength: 253
                            type: string
                            x-kubernetes-validations:
                            - message: Each of secretMounts must be the name of a
                                Secret.
                              rule: '!format.dns1123Subdomain().validate(self).hasValue()'
                          maxItems: 16
                          type: array
                          x-kubernetes-list-type: set
                        securityContext:
                          description: Replaces the pods' security context, which
                            runs them as user and group 65532.
                          properties:
                            appArmorProfile:
                              description: |-
                                appArmorProfile is the AppArmor options to use by the containers in this pod.
                                Note that this field cannot be set when spec.os.name is windows.
                              properties:
                                localhostProfile:
                                  description: |-
                                    localhostProfile indicates a profile loaded on the node that should be used.
                                    The profile must be preconfigured on the node to work.
                                    Must match the loaded name of the profile.
                                    Must be set if and only if type is "Localhost".
                                  type: string
                                type:
                                  description: |-
                                    type indicates which kind of AppArmor profile will be applied.
                                    Valid options are:
                                      Localhost - a profile pre-loaded on the node.
                                      RuntimeDefault - the container runtime's default profile.
                                      Unconfined - no AppArmor enforcement.
                                  type: string
                              required:
                              - type
                              type: object
                            fsGroup:
                              description: |-
                                A special supplemental group that applies to all containers in a pod.
                                Some volume types allow the Kubelet to change the ownership of that volume
                                to be owned by the pod:

                                1. The owning GID will be the FSGroup
                                2. The setgid bit is set (new files created in the volume will be owned by FSGroup)
                                3. The permission bits are OR'd with rw-rw----

                                If unset, the Kubelet will not modify the ownership and permissions of any volume.
                                Note that this field cannot be set when spec.os.name is windows.
                              format: int64
                              type: integer
                            fsGroupChangePolicy:
                              description: |-
                                fsGroupChangePolicy defines behavior of changing ownership and permission of the volume
                                before being exposed inside Pod. This field will only apply to
                                volume types which support fsGroup based ownership(and permissions).
                                It will have no effect on ephemeral volume types such as: secret, configmaps
                                and emptydir.
                                Valid values are "OnRootMismatch" and "Always". If not specified, "Always" is used.
                                Note that this field cannot be set when spec.os.name is windows.
                              type: string
                            runAsGroup:
                              description: |-
                                The GID to run the entrypoint of the container process.
                                Uses runtime default if unset.
                                May also be set in SecurityContext.  If set in both SecurityContext and
                                PodSecurityContext, the value specified in SecurityContext takes precedence
                                for that container.
                                Note that this field cannot be set when spec.os.name is windows.
                              format: int64
                              type: integer
                            runAsNonRoot:
                              description: |-
                                Indicates that the container must run as a non-root user.
                                If true, the Kubelet will validate the image at runtime to ensure that it
                                does not run as UID 0 (root) and fail to start the container if it does.
                                If unset or false, no such validation will be performed.
                                May also be set in SecurityContext.  If set in both SecurityContext and
                                PodSecurityContext, the value specified in SecurityContext takes precedence.
                              type: boolean
                            runAsUser:
                              description: |-
                                The UID to run the entrypoint of the container process.
                                Defaults to user specified in image metadata if unspecified.
                                May also be set in SecurityContext.  If set in both SecurityContext and
                                PodSecurityContext, the value specified in SecurityContext takes precedence
                                for that container.
                                Note that this field cannot be set when spec.os.name is windows.
                              format: int64
                              type: integer
                            seLinuxChangePolicy:
                              description: |-
                                seLinuxChangePolicy defines how the container's SELinux label is applied to all volumes used by the Pod.
                                It has no effect on nodes that do not support SELinux or to volumes does not support SELinux.
                                Valid values are "MountOption" and "Recursive".

                                "Recursive" means relabeling of all files on all Pod volumes by the container runtime.
                                This may be slow for large volumes, but allows mixing privileged and unprivileged Pods sharing the same volume on the same node.

                                "MountOption" mounts all eligible Pod volumes with `-o context` mount option.
                                This requires all Pods that share the same volume to use the same SELinux label.
                                It is not possible to share the same volume among privileged and unprivileged Pods.
                                Eligible volumes are in-tree FibreChannel and iSCSI volumes, and all CSI volumes
                                whose CSI driver announces SELinux support by setting spec.seLinuxMount: true in their
                                CSIDriver instance. Other volumes are always re-labelled recursively.

                                If not specified, "MountOption" is used.

                                This field affects only Pods that have SELinux label set, either in PodSecurityContext or in SecurityContext of all containers.

                                All Pods that use the same volume should use the same seLinuxChangePolicy, otherwise some pods can get stuck in ContainerCreating state.
                                Note that this field cannot be set when spec.os.name is windows.
                              type: string
                            seLinuxOptions:
                              description: |-
                                The SELinux context to be applied to all containers.
                                If unspecified, the container runtime will allocate a random SELinux context for each
                                container.  May also be set in SecurityContext.  If set in
                                both SecurityContext and PodSecurityContext, the value specified in SecurityContext
                                takes precedence for that container.
                                Note that this field cannot be set when spec.os.name is windows.
                              properties:
                                level:
                                  description: Level is SELinux level label that applies
                                    to the container.
                                  type: string
                                role:
                                  description: Role is a SELinux role label that applies
                                    to the container.
                                  type: string
                                type:
                                  description: Type is a SELinux type label that applies
                                    to the container.
                                  type: string
                                user:
                                  description: User is a SELinux user label that applies
                                    to the container.
                                  type: string
                              type: object
                            seccompProfile:
                              description: |-
                                The seccomp options to use by the containers in this pod.
                                Note that this field cannot be set when spec.os.name is windows.
                              properties:
                                localhostProfile:
                                  description: |-
                                    localhostProfile indicates a profile defined in a file on the node should be used.
                                    The profile must be preconfigured on the node to work.
                                    Must be a descending path, relative to the kubelet's configured seccomp profile location.
                                    Must be set if type is "Localhost". Must NOT be set for any other type.
                                  type: string
                                type:
                                  description: |-
                                    type indicates which kind of seccomp profile will be applied.
                                    Valid options are:

                                    Localhost - a profile defined in a file on the node should be used.
                                    RuntimeDefault - the container runtime default profile should be used.
                                    Unconfined - no profile should be applied.
                                  type: string
                              required:
                              - type
                              type: object
                            supplementalGroups:
                              description: |-
                                A list of groups applied to the first process run in each container, in
                                addition to the container's primary GID and fsGroup (if specified).  If
                                the SupplementalGroupsPolicy feature is enabled, the
                                supplementalGroupsPolicy field determines whether these are in addition
                                to or instead of any group memberships defined in the container image.
                                If unspecified, no additional groups are added, though group memberships
                                defined in the container image may still be used, depending on the
                                supplementalGroupsPolicy field.
                                Note that this field cannot be set when spec.os.name is windows.
                              items:
                                format: int64
                                type: integer
                              type: array
                              x-kubernetes-list-type: atomic
                            supplementalGroupsPolicy:
                              description: |-
                                Defines how supplemental groups of the first container processes are calculated.
                                Valid values are "Merge" and "Strict". If not specified, "Merge" is used.
                                (Alpha) Using the field requires the SupplementalGroupsPolicy feature gate to be enabled
                                and the container runtime must implement support for this feature.
                                Note that this field cannot be set when spec.os.name is windows.
                              type: string
                            sysctls:
                              description: |-
                                Sysctls hold a list of namespaced sysctls used for the pod. Pods with unsupported
                                sysctls (by the container runtime) might fail to launch.
                                Note that this field cannot be set when spec.os.name is windows.
                              items:
                                description: Sysctl defines a kernel parameter to
                                  be set
                                properties:
                                  name:
                                    description: Name of a property to set
                                    type: string
                                  value:
                                    description: Value of a property to set
                                    type: string
                                required:
                                - name
                                - value
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            windowsOptions:
                              description: |-
                                The Windows specific settings applied to all containers.
                                If unspecified, the options within a container's SecurityContext will be used.
                                If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                                Note that this field cannot be set when spec.os.name is linux.
                              properties:
                                gmsaCredentialSpec:
                                  description: |-
                                    GMSACredentialSpec is where the GMSA admission webhook
                                    (https://github.com/kubernetes-sigs/windows-gmsa) inlines the contents of the
                                    GMSA credential spec named by the GMSACredentialSpecName field.
                                  type: string
                                gmsaCredentialSpecName:
                                  description: GMSACredentialSpecName is the name
                                    of the GMSA credential spec to use.
                                  type: string
                                hostProcess:
                                  description: |-
                                    HostProcess determines if a container should be run as a 'Host Process' container.
                                    All of a Pod's containers must have the same effective HostProcess value
                                    (it is not allowed to have a mix of HostProcess containers and non-HostProcess containers).
                                    In addition, if HostProcess is true then HostNetwork must also be set to true.
                                  type: boolean
                                runAsUserName:
                                  description: |-
                                    The UserName in Windows to run the entrypoint of the container process.
                                    Defaults to the user specified in image metadata if unspecified.
                                    May also be set in PodSecurityContext. If set in both SecurityContext and
                                    PodSecurityContext, the value specified in SecurityContext takes precedence.
                                  type: string
                              type: object
                          type: object
                        serviceAccountName:
                          description: The service account of the pods. Its API token
                            is not mounted.
                          maxLength: 253
                          type: string
                          x-kubernetes-validations:
                          - message: serviceAccountName must be the name of a service
                              account.
                            rule: '!format.dns1123Subdomain().validate(self).hasValue()'
                        terminationGracePeriodSeconds:
                          default: 120
                          description: How long a node may take to stop before it
                            is killed.
                          format: int64
                          minimum: 10
                          type: integer
                        tolerations:
                          description: The taints that the pods tolerate.
                          items:
                            description: |-
                              The pod this Toleration is attached to tolerates any taint that matches
                              the triple <key,value,effect> using the matching operator <operator>.
                            properties:
                              effect:
                                description: |-
                                  Effect indicates the taint effect to match. Empty means match all taint effects.
                                  When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                                type: string
                              key:
                                description: |-
                                  Key is the taint key that the toleration applies to. Empty means match all taint keys.
                                  If the key is empty, operator must be Exists; this combination means to match all values and all keys.
                                type: string
                              operator:
                                description: |-
                                  Operator represents a key's relationship to the value.
                                  Valid operators are Exists, Equal, Lt, and Gt. Defaults to Equal.
                                  Exists is equivalent to wildcard for value, so that a pod can
                                  tolerate all taints of a particular category.
                                  Lt and Gt perform numeric comparisons (requires feature gate TaintTolerationComparisonOperators).
                                type: string
                              tolerationSeconds:
                                description: |-
                                  TolerationSeconds represents the period of time the toleration (which must be
                                  of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default,
                                  it is not set, which means tolerate the taint forever (do not evict). Zero and
                                  negative values will be treated as 0 (evict immediately) by the system.
                                format: int64
                                type: integer
                              value:
                                description: |-
                                  Value is the taint value the toleration matches to.
                                  If the operator is Exists, the value should be empty, otherwise just a regular string.
                                type: string
                            type: object
                          maxItems: 32
                          type: array
                        topologySpreadConstraints:
                          description: How the pods are spread over the machines.
                          items:
                            description: TopologySpreadConstraint specifies how to
                              spread matching pods among the given topology.
                            properties:
                              labelSelector:
                                description: |-
                                  LabelSelector is used to find matching pods.
                                  Pods that match this label selector are counted to determine the number of pods
                                  in their corresponding topology domain.
                                properties:
                                  matchExpressions:
                                    description: matchExpressions is a list of label
                                      selector requirements. The requirements are
                                      ANDed.
                                    items:
                                      description: |-
                                        A label selector requirement is a selector that contains values, a key, and an operator that
                                        relates the key and values.
                                      properties:
                                        key:
                                          description: key is the label key that the
                                            selector applies to.
                                          type: string
                                        operator:
                                          description: |-
                                            operator represents a key's relationship to a set of values.
                                            Valid operators are In, NotIn, Exists and DoesNotExist.
                                          type: string
                                        values:
                                          description: |-
                                            values is an array of string values. If the operator is In or NotIn,
                                            the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                            the values array must be empty. This array is replaced during a strategic
                                            merge patch.
                                          items:
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                    x-kubernetes-list-type: atomic
                                  matchLabels:
                                    additionalProperties:
                                      type: string
                                    description: |-
                                      matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                      map is equivalent to an element of matchExpressions, whose key field is "key", the
                                      operator is "In", and the values array contains only "value". The requirements are ANDed.
                                    type: object
                                type: object
                                x-kubernetes-map-type: atomic
                              matchLabelKeys:
                                description: |-
                                  MatchLabelKeys is a set of pod label keys to select the pods over which
                                  spreading will be calculated. The keys are used to lookup values from the
                                  incoming pod labels, those key-value labels are ANDed with labelSelector
                                  to select the group of existing pods over which spreading will be calculated
                                  for the incoming pod. The same key is forbidden to exist in both MatchLabelKeys and LabelSelector.
                                  MatchLabelKeys cannot be set when LabelSelector isn't set.
                                  Keys that don't exist in the incoming pod labels will
                                  be ignored. A null or empty list means only match against labelSelector.

                                  This is a beta field and requires the MatchLabelKeysInPodTopologySpread feature gate to be enabled (enabled by default).
                                items:
                                  type: string
                                type: array
                                x-kubernetes-list-type: atomic
                              maxSkew:
                                description: |-
                                  MaxSkew describes the degree to which pods may be unevenly distributed.
                                  When `whenUnsatisfiable=DoNotSchedule`, it is the maximum permitted difference
                                  between the number of matching pods in the target topology and the global minimum.
                                  The global minimum is the minimum number of matching pods in an eligible domain
                                  or zero if the number of eligible domains is less than MinDomains.
                                  For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same
                                  labelSelector spread as 2/2/1:
                                  In this case, the global minimum is 1.
                                  | zone1 | zone2 | zone3 |
                                  |  P P  |  P P  |   P   |
                                  - if MaxSkew is 1, incoming pod can only be scheduled to zone3 to become 2/2/2;
                                  scheduling it onto zone1(zone2) would make the ActualSkew(3-1) on zone1(zone2)
                                  violate MaxSkew(1).
                                  - if MaxSkew is 2, incoming pod can be scheduled onto any zone.
                                  When `whenUnsatisfiable=ScheduleAnyway`, it is used to give higher precedence
                                  to topologies that satisfy it.
                                  It's a required field. Default value is 1 and 0 is not allowed.
                                format: int32
                                type: integer
                              minDomains:
                                description: |-
                                  MinDomains indicates a minimum number of eligible domains.
                                  When the number of eligible domains with matching topology keys is less than minDomains,
                                  Pod Topology Spread treats "global minimum" as 0, and then the calculation of Skew is performed.
                                  And when the number of eligible domains with matching topology keys equals or greater than minDomains,
                                  this value has no effect on scheduling.
                                  As a result, when the number of eligible domains is less than minDomains,
                                  scheduler won't schedule more than maxSkew Pods to those domains.
                                  If value is nil, the constraint behaves as if MinDomains is equal to 1.
                                  Valid values are integers greater than 0.
                                  When value is not nil, WhenUnsatisfiable must be DoNotSchedule.

                                  For example, in a 3-zone cluster, MaxSkew is set to 2, MinDomains is set to 5 and pods with the same
                                  labelSelector spread as 2/2/2:
                                  | zone1 | zone2 | zone3 |
                                  |  P P  |  P P  |  P P  |
                                  The number of domains is less than 5(MinDomains), so "global minimum" is treated as 0.
                                  In this situation, new pod with the same labelSelector cannot be scheduled,
                                  because computed skew will be 3(3 - 0) if new Pod is scheduled to any of the three zones,
                                  it will violate MaxSkew.
                                format: int32
                                type: integer
                              nodeAffinityPolicy:
                                description: |-
                                  NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector
                                  when calculating pod topology spread skew. Options are:
                                  - Honor: only nodes matching nodeAffinity/nodeSelector are included in the calculations.
                                  - Ignore: nodeAffinity/nodeSelector are ignored. All nodes are included in the calculations.

                                  If this value is nil, the behavior is equivalent to the Honor policy.
                                type: string
                              nodeTaintsPolicy:
                                description: |-
                                  NodeTaintsPolicy indicates how we will treat node taints when calculating
                                  pod topology spread skew. Options are:
                                  - Honor: nodes without taints, along with tainted nodes for which the incoming pod
                                  has a toleration, are included.
                                  - Ignore: node taints are ignored. All nodes are included.

                                  If this value is nil, the behavior is equivalent to the Ignore policy.
                                type: string
                              topologyKey:
                                description: |-
                                  TopologyKey is the key of node labels. Nodes that have a label with this key
                                  and identical values are considered to be in the same topology.
                                  We consider each <key, value> as a "bucket", and try to put balanced number
                                  of pods into each bucket.
                                  We define a domain as a particular instance of a topology.
                                  Also, we define an eligible domain as a domain whose nodes meet the requirements of
                                  nodeAffinityPolicy and nodeTaintsPolicy.
                                  e.g. If TopologyKey is "kubernetes.io/hostname", each Node is a domain of that topology.
                                  And, if TopologyKey is "topology.kubernetes.io/zone", each zone is a domain of that topology.
                                  It's a required field.
                                type: string
                              whenUnsatisfiable:
                                description: |-
                                  WhenUnsatisfiable indicates how to deal with a pod if it doesn't satisfy
                                  the spread constraint.
                                  - DoNotSchedule (default) tells the scheduler not to schedule it.
                                  - ScheduleAnyway tells the scheduler to schedule the pod in any location,
                                    but giving higher precedence to topologies that would help reduce the
                                    skew.
                                  A constraint is considered "Unsatisfiable" for an incoming pod
                                  if and only if every possible node assignment for that pod would violate
                                  "MaxSkew" on some topology.
                                  For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same
                                  labelSelector spread as 3/1/1:
                                  | zone1 | zone2 | zone3 |
                                  | P P P |   P   |   P   |
                                  If WhenUnsatisfiable is set to DoNotSchedule, incoming pod can only be scheduled
                                  to zone2(zone3) to become 3/2/1(3/1/2) as ActualSkew(2-1) on zone2(zone3) satisfies
                                  MaxSkew(1). In other words, the cluster can still be imbalanced, but scheduler
                                  won't make it *more* imbalanced.
                                  It's a required field.
                                type: string
                            required:
                            - maxSkew
                            - topologyKey
                            - whenUnsatisfiable
                            type: object
                            x-kubernetes-validations:
                            - message: maxSkew and minDomains must be from 1 to 100000.
                              rule: '[self.maxSkew, self.?minDomains.orValue(1)].all(n,
                                n >= 1 && n <= 100000)'
                          maxItems: 8
                          type: array
                      type: object
                    replicas:
                      description: The number of nodes. If you lower it, the nodes
                        with the highest ids are emptied and then removed.
                      format: int32
                      maximum: 1000
                      minimum: 0
                      type: integer
                    resources:
                      description: The CPU and memory of each node. The page cache
                        counts towards a memory limit.
                      properties:
                        limits:
                          description: The most that a node may use.
                          properties:
                            cpu:
                              description: Cores, such as `2` or `500m`.
                              pattern: ^[0-9]{1,6}([.][0-9]{1,3})?m?$
                              x-kubernetes-int-or-string: true
                              x-kubernetes-validations:
                              - message: cpu cannot be negative.
                                rule: type(self) == string || self >= 0
                            memory:
                              description: Memory, such as `4Gi`.
                              maxLength: 16
                              type: string
                              x-kubernetes-validations:
                              - message: memory must be a number with the unit Mi,
                                  Gi, Ti, M, G or T, such as 4Gi.
                                rule: self.matches('^[0-9]{1,6}([.][0-9]{1,3})?[MGT]i?$')
                          type: object
                        requests:
                          description: What the scheduler reserves.
                          properties:
                            cpu:
                              description: Cores, such as `2` or `500m`.
                              pattern: ^[0-9]{1,6}([.][0-9]{1,3})?m?$
                              x-kubernetes-int-or-string: true
                              x-kubernetes-validations:
                              - message: cpu cannot be negative.
                                rule: type(self) == string || self >= 0
                            memory:
                              description: Memory, such as `4Gi`.
                              maxLength: 16
                              type: string
                              x-kubernetes-validations:
                              - message: memory must be a number with the unit Mi,
                                  Gi, Ti, M, G or T, such as 4Gi.
                                rule: self.matches('^[0-9]{1,6}([.][0-9]{1,3})?[MGT]i?$')
                          type: object
                      type: object
                    roles:
                      default:
                      - broker
                      - controller
                      description: The roles of the nodes. They cannot change.
                      items:
                        description: Role is one of a node's `process.roles`.
                        enum:
                        - broker
                        - controller
                        maxLength: 10
                        type: string
                      maxItems: 2
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: set
                      x-kubernetes-validations:
                      - message: roles cannot change. Add another pool, and then remove
                          this one.
                        rule: sets.equivalent(self, oldSelf)
                    storage:
                      description: The volume of each node.
                      properties:
                        size:
                          description: The size, such as `100Gi`. It can grow if the
                            storage class allows that, and it cannot shrink.
                          maxLength: 16
                          type: string
                          x-kubernetes-validations:
                          - message: size must be a number with the unit Mi, Gi, Ti,
                              M, G or T, such as 100Gi.
                            rule: self.matches('^[1-9][0-9]{0,5}([.][0-9]{1,3})?[MGT]i?$')
                          - message: size cannot be lowered, because a volume cannot
                              shrink.
                            rule: '!self.matches(''^[1-9][0-9]{0,5}([.][0-9]{1,3})?[MGT]i?$'')
                              || !quantity(self).isLessThan(quantity(oldSelf))'
                        storageClass:
                          description: The storage class. If it is not set, Kubernetes
                            takes its default class. It cannot change.
                          maxLength: 253
                          type: string
                          x-kubernetes-validations:
                          - message: storageClass must be the name of a storage class.
                            rule: '!format.dns1123Subdomain().validate(self).hasValue()'
                      required:
                      - size
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .storageClass
                        message: storageClass cannot change. Add another pool, and
                          then remove this one.
                        rule: has(self.storageClass) == has(oldSelf.storageClass)
                          && (!has(self.storageClass) || self.storageClass == oldSelf.storageClass)
                    voters:
                      default: 0
                      description: How many of the first nodes vote in the metadata
                        quorum. All pools together need 1, 3, 5 or 7. It cannot change.
                      format: int32
                      maximum: 7
                      minimum: 0
                      type: integer
                      x-kubernetes-validations:
                      - message: voters cannot change, because the quorum is fixed
                          when the cluster forms.
                        rule: self == oldSelf
                    zone:
                      default: ""
                      description: The `topology.kubernetes.io/zone` in which the
                        pods run. It is also their `broker.rack`. It cannot change.
                      maxLength: 63
                      type: string
                      x-kubernetes-validations:
                      - message: zone must be a value of the label topology.kubernetes.io/zone.
                        rule: '!format.labelValue().validate(self).hasValue()'
                      - message: zone cannot change, because volumes stay in their
                          zone. Add another pool, and then remove this one.
                        rule: self == oldSelf
                  required:
                  - name
                  - replicas
                  - storage
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: .replicas
                    message: replicas cannot be less than voters, because a voter
                      cannot be removed.
                    rule: self.replicas >= self.voters
                  - fieldPath: .roles
                    message: A pool with voters needs controller among its roles.
                    rule: self.voters == 0 || 'controller' in self.roles
                  - fieldPath: .replicas
                    message: In a pool of dedicated controllers, replicas must equal
                      voters.
                    rule: '''broker'' in self.roles || self.replicas == self.voters'
                maxItems: 16
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: The voters of all pools must add up to 1, 3, 5 or 7.
                  rule: self.map(p, p.voters).sum() in [1, 3, 5, 7]
                - message: pools must have at least one node with the role broker.
                  rule: self.exists(p, 'broker' in p.roles && p.replicas > 0)
                - message: The node ids of two pools overlap. A pool has replicas
                    ids, starting at firstId.
                  rule: self.all(a, self.all(b, a.name == b.name || a.firstId != b.firstId
                    && (a.firstId + a.replicas <= b.firstId || b.firstId + b.replicas
                    <= a.firstId)))
                - message: A pool cannot be renamed or take over another pool's node
                    ids. Add a pool with an unused firstId, and then remove the old
                    one.
                  rule: self.all(a, oldSelf.all(b, a.name == b.name || a.firstId !=
                    b.firstId && (a.firstId + a.replicas <= b.firstId || b.firstId
                    + b.replicas <= a.firstId)))
                - message: A pool with voters cannot be removed or renamed, because
                    the quorum cannot change.
                  rule: oldSelf.all(a, a.voters == 0 || self.exists(b, b.name == a.name))
                - message: A new pool cannot have voters, because the quorum cannot
                    change.
                  rule: self.all(a, a.voters == 0 || oldSelf.exists(b, b.name == a.name))
              rebalanceOnScaleUp:
                default: true
                description: Whether replicas are moved to new brokers. If `cluster.healing`
                  is on, the cluster does that in any case.
                type: boolean
              replace:
                description: Deletes the claim of a node whose volume is lost, so
                  that the node starts with an empty one.
                properties:
                  claimUID:
                    description: The `metadata.uid` of the node's claim. The new claim
                      gets another one, so the field acts only once.
                    maxLength: 36
                    type: string
                    x-kubernetes-validations:
                    - message: claimUID must be the metadata.uid of the node's claim.
                      rule: '!format.uuid().validate(self).hasValue()'
                  node:
                    description: The id of the node.
                    format: int32
                    maximum: 99999
                    minimum: 0
                    type: integer
                required:
                - claimUID
                - node
                type: object
              restartedAt:
                description: Any text, such as the time. A change restarts the pods
                  in turn.
                maxLength: 64
                type: string
              sasl:
                default:
                  enabled: true
                description: SCRAM-SHA-512 and ACLs, with the super user `admin`.
                properties:
                  enabled:
                    default: true
                    description: Whether SASL is on. It cannot change.
                    type: boolean
                    x-kubernetes-validations:
                    - message: sasl.enabled cannot change, because the updated pods
                        could not join the others.
                      rule: self == oldSelf
                  superUsers:
                    description: Further super users, such as `User:alice`.
                    items:
                      maxLength: 256
                      type: string
                      x-kubernetes-validations:
                      - message: Each of superUsers must be one principal, such as
                          User:alice.
                        rule: self.matches('^User:[^;[:cntrl:]]+$') && !self.contains('${')
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: set
                type: object
                x-kubernetes-validations:
                - fieldPath: .superUsers
                  message: sasl.superUsers is set, but SASL is off.
                  rule: self.enabled || !has(self.superUsers) || size(self.superUsers)
                    == 0
              schemaRegistry:
                description: The REST API of the schema registry.
                properties:
                  enabled:
                    description: Whether the brokers serve it, on port 8081. It has
                      the TLS and the users of the client listener.
                    type: boolean
                type: object
              tls:
                default:
                  enabled: true
                description: TLS on the client and controller listeners.
                properties:
                  certificateLifetime:
                    default: 8760h
                    description: How long a certificate that the operator issues is
                      valid, such as `2160h`. The minimum is one minute.
                    maxLength: 24
                    type: string
                    x-kubernetes-validations:
                    - message: certificateLifetime must be a duration from 1m to 87600h.
                      rule: self.matches('^([0-9]{1,5}[hms]){1,3}$') && duration(self)
                        >= duration('1m') && duration(self) <= duration('87600h')
                  enabled:
                    default: true
                    description: Whether TLS is on. It cannot change.
                    type: boolean
                    x-kubernetes-validations:
                    - message: tls.enabled cannot change, because the updated pods
                        could not join the others.
                      rule: self == oldSelf
                  existingSecret:
                    description: |-
                      A Secret with `tls.crt`, `tls.key` and `ca.crt`. If it is not set, the operator generates an authority, and issues
                      and renews the certificate. It cannot be added or removed later.
                    maxLength: 253
                    type: string
                    x-kubernetes-validations:
                    - message: existingSecret must be the name of a Secret.
                      rule: '!format.dns1123Subdomain().validate(self).hasValue()'
                type: object
                x-kubernetes-validations:
                - fieldPath: .existingSecret
                  message: tls.existingSecret is set, but TLS is off.
                  rule: self.enabled || !has(self.existingSecret)
                - fieldPath: .existingSecret
                  message: tls.existingSecret cannot be added or removed, because
                    the authority cannot change.
                  rule: has(self.existingSecret) == has(oldSelf.existingSecret)
            required:
            - image
            - pools
            type: object
            x-kubernetes-validations:
            - fieldPath: .external.enabled
              message: external.enabled without SASL lets anyone who reaches the port
                read and delete all topics. To accept that, set external.allowWithoutSasl.
              rule: '!self.external.enabled || self.sasl.enabled || self.external.?allowWithoutSasl.orValue(false)'
            - fieldPath: .external.host
              message: external.host is required, because the generated certificate
                cannot name the machines' addresses.
              rule: '!self.external.enabled || !self.tls.enabled || has(self.tls.existingSecret)
                || has(self.external.host)'
            - fieldPath: .external.nodePort
              message: external.nodePort plus 1 plus the highest id of a broker must
                be at most 65535.
              rule: '!self.external.enabled || self.external.type != ''NodePort''
                || self.pools.all(p, !(''broker'' in p.roles) || self.external.nodePort
                + p.firstId + p.replicas <= 65535)'
          status:
            default:
              observedGeneration: -1
            description: The default keeps deployment tools waiting until the operator
              has seen the resource.
            properties:
              bootstrapServers:
                description: The address for clients inside Kubernetes. It is set
                  once the cluster has formed.
                type: string
              certificateNotAfter:
                description: When the nodes' certificate expires.
                format: date-time
                type: string
              clusterId:
                description: The id of the cluster.
                type: string
              conditions:
                description: Available, Progressing and Blocked, and for deployment
                  tools Ready, Reconciling and Stalled.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: |-
                        lastTransitionTime is the last time the condition transitioned from one status to another.
                        This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: |-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: |-
                        observedGeneration represents the .metadata.generation that the condition was set based upon.
                        For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date
                        with respect to the current state of the instance.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: |-
                        reason contains a programmatic identifier indicating the reason for the condition's last transition.
                        Producers of specific condition types may define expected values and meanings for this field,
                        and whether the values are considered a guaranteed API.
                        The value should be a CamelCase string.
                        This field may not be empty.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      maxLength: 316
                      pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              featureLevel:
                description: The cluster's level of the feature `fluxmq.version`.
                format: int32
                type: integer
              nodes:
                description: The number of nodes.
                format: int32
                type: integer
              observedGeneration:
                description: The generation of the resource that this status describes.
                format: int64
                type: integer
              readyNodes:
                description: The number of nodes whose pod is ready.
                format: int32
                type: integer
              rebalancePending:
                description: Whether brokers were added, and no rebalance has finished
                  since.
                type: boolean
              step:
                description: The disruption that has begun. A restarted operator checks
                  it again and continues it.
                properties:
                  kind:
                    description: What the step does.
                    type: string
                  node:
                    description: The id of the node.
                    format: int32
                    type: integer
                  pool:
                    description: The pool of the node.
                    type: string
                  startedAt:
                    description: When the step was recorded.
                    format: date-time
                    type: string
                  uid:
                    description: The UID of the pod that the step stops, or of the
                      claim that it deletes.
                    type: string
                required:
                - kind
                type: object
              tlsSecret:
                description: The Secret with the certificate that new pods get. It
                  follows the spec once that Secret has passed its checks.
                type: string
              updatedNodes:
                description: The number of nodes whose pod matches the spec.
                format: int32
                type: integer
              warnings:
                description: Risks that do not block a step, such as a partition with
                  only one replica.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: metadata.name must start with a letter and have at most 32 lower-case
            letters, digits and dashes.
          rule: self.metadata.name.matches('^[a-z]([a-z0-9-]{0,30}[a-z0-9])?$')
        - message: metadata.name cannot end in -nodes, -brokers, -external or -external-N,
            because another cluster's Services have such names.
          rule: '!self.metadata.name.matches(''-(nodes|brokers|external(-[0-9]+)?)$'')'
        - fieldPath: .spec.featureLevel
          message: featureLevel cannot be lower than status.featureLevel, because
            raising the level cannot be undone.
          rule: '!has(self.spec.featureLevel) || self.spec.?featureLevel == oldSelf.spec.?featureLevel
            || self.spec.featureLevel >= oldSelf.?status.?featureLevel.orValue(0)'
    served: true
    storage: true
    subresources:
      status: {}
