---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: fluxmqusers.fluxmq.io
spec:
  group: fluxmq.io
  names:
    categories:
    - fluxmq
    kind: FluxmqUser
    listKind: FluxmqUserList
    plural: fluxmqusers
    shortNames:
    - fmqu
    singular: fluxmquser
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: Cluster
      type: string
    - jsonPath: .status.secret
      name: Secret
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: FluxmqUser is a SCRAM user of a FluxmqCluster, with its ACLs,
          its quotas and a Secret for clients.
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
            description: FluxmqUserSpec is the wanted state of a SCRAM user.
            properties:
              acls:
                description: The user's rights. The operator leaves alone the ACLs
                  that were never listed here.
                items:
                  description: ACLRule allows or denies operations on the resources
                    that match a name.
                  properties:
                    host:
                      default: '*'
                      description: The client's IP address, a block such as `10.0.0.0/8`,
                        or `*`.
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - message: host must be *, an IP address or a block of addresses,
                          because a host name never matches
                        rule: self == '*' || isIP(self) || isCIDR(self)
                    name:
                      description: A name, a prefix, or `*` for every name. The resource
                        `Cluster` has none.
                      maxLength: 255
                      minLength: 1
                      pattern: ^[^\x00]*$
                      type: string
                    operations:
                      description: The operations. Each becomes one ACL.
                      items:
                        description: ACLOperation is an operation of Kafka's authorizer.
                        enum:
                        - All
                        - Read
                        - Write
                        - Create
                        - Delete
                        - Alter
                        - Describe
                        - ClusterAction
                        - DescribeConfigs
                        - AlterConfigs
                        - IdempotentWrite
                        type: string
                      maxItems: 11
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: set
                    patternType:
                      default: Literal
                      description: Whether `name` is a whole name or a prefix.
                      enum:
                      - Literal
                      - Prefixed
                      type: string
                    permission:
                      default: Allow
                      description: Whether the operations are allowed or denied. A
                        denial wins.
                      enum:
                      - Allow
                      - Deny
                      type: string
                    resource:
                      description: The type of the resource.
                      enum:
                      - Topic
                      - Group
                      - TransactionalId
                      - Cluster
                      type: string
                  required:
                  - operations
                  - resource
                  type: object
                  x-kubernetes-validations:
                  - message: name must be left out for the resource Cluster, and is
                      required for the others
                    rule: has(self.name) != (self.resource == 'Cluster')
                  - message: patternType Prefixed needs a name that does not end in
                      *
                    rule: self.patternType == 'Literal' || (has(self.name) && !self.name.endsWith('*'))
                  - message: name must be a topic's name or *; for a prefix, use patternType
                      Prefixed
                    rule: self.resource != 'Topic' || !has(self.name) || self.name.matches('^([*]|[A-Za-z0-9._-]+)$')
                maxItems: 500
                type: array
              cluster:
                description: The name of a FluxmqCluster in the same namespace. It
                  cannot be changed.
                maxLength: 32
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: cluster cannot be changed
                  rule: self == oldSelf
              quotas:
                description: The user's quotas, which each broker enforces by itself.
                properties:
                  consumerByteRate:
                    description: The bytes of fetched records per second.
                    format: int64
                    maximum: 1000000000000
                    minimum: 1
                    type: integer
                  controllerMutationRate:
                    description: The partitions that are created or deleted per second.
                    format: int64
                    maximum: 1000000000000
                    minimum: 1
                    type: integer
                  producerByteRate:
                    description: The bytes of Produce requests per second.
                    format: int64
                    maximum: 1000000000000
                    minimum: 1
                    type: integer
                  requestPercentage:
                    description: The time in which threads handle the user's requests.
                      100 is one thread.
                    format: int64
                    maximum: 1000000000000
                    minimum: 1
                    type: integer
                type: object
              username:
                description: The user's name, if it differs from the resource's. It
                  cannot be changed.
                maxLength: 255
                type: string
                x-kubernetes-validations:
                - message: username may have only letters, digits, dots, underscores,
                    hyphens and @
                  rule: self.matches('^[A-Za-z0-9._@-]+$')
                - message: username cannot be changed
                  rule: self == oldSelf
            required:
            - cluster
            type: object
            x-kubernetes-validations:
            - message: username cannot be added or removed
              rule: has(self.username) == has(oldSelf.username)
          status:
            default:
              observedGeneration: -1
            description: FluxmqUserStatus is what the operator has set.
            properties:
              conditions:
                description: |-
                  The condition `Ready` is true if the user has its ACLs and quotas, and the password in its Secret.
                  Otherwise `Stalled` is true if you must act, and `Reconciling` is true if waiting may help.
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
              managedAcls:
                description: The ACLs that the operator deletes when they leave `acls`.
                items:
                  description: ACLRule allows or denies operations on the resources
                    that match a name.
                  properties:
                    host:
                      default: '*'
                      description: The client's IP address, a block such as `10.0.0.0/8`,
                        or `*`.
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - message: host must be *, an IP address or a block of addresses,
                          because a host name never matches
                        rule: self == '*' || isIP(self) || isCIDR(self)
                    name:
                      description: A name, a prefix, or `*` for every name. The resource
                        `Cluster` has none.
                      maxLength: 255
                      minLength: 1
                      pattern: ^[^\x00]*$
                      type: string
                    operations:
                      description: The operations. Each becomes one ACL.
                      items:
                        description: ACLOperation is an operation of Kafka's authorizer.
                        enum:
                        - All
                        - Read
                        - Write
                        - Create
                        - Delete
                        - Alter
                        - Describe
                        - ClusterAction
                        - DescribeConfigs
                        - AlterConfigs
                        - IdempotentWrite
                        type: string
                      maxItems: 11
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: set
                    patternType:
                      default: Literal
                      description: Whether `name` is a whole name or a prefix.
                      enum:
                      - Literal
                      - Prefixed
                      type: string
                    permission:
                      default: Allow
                      description: Whether the operations are allowed or denied. A
                        denial wins.
                      enum:
                      - Allow
                      - Deny
                      type: string
                    resource:
                      description: The type of the resource.
                      enum:
                      - Topic
                      - Group
                      - TransactionalId
                      - Cluster
                      type: string
                  required:
                  - operations
                  - resource
                  type: object
                  x-kubernetes-validations:
                  - message: name must be left out for the resource Cluster, and is
                      required for the others
                    rule: has(self.name) != (self.resource == 'Cluster')
                  - message: patternType Prefixed needs a name that does not end in
                      *
                    rule: self.patternType == 'Literal' || (has(self.name) && !self.name.endsWith('*'))
                  - message: name must be a topic's name or *; for a prefix, use patternType
                      Prefixed
                    rule: self.resource != 'Topic' || !has(self.name) || self.name.matches('^([*]|[A-Za-z0-9._-]+)$')
                maxItems: 2000
                type: array
              managedQuotas:
                description: The quotas that the operator deletes when they leave
                  `quotas`.
                items:
                  type: string
                type: array
              observedGeneration:
                description: The generation that the conditions describe.
                format: int64
                type: integer
              secret:
                description: The name of the Secret for clients. If this is set, the
                  operator manages the user's password.
                type: string
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: metadata.name must have at most 248 characters, because the Secret's
            name adds -user
          rule: size(self.metadata.name) <= 248
    served: true
    storage: true
    subresources:
      status: {}
