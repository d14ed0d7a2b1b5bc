---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: fluxmqtopics.fluxmq.io
spec:
  group: fluxmq.io
  names:
    categories:
    - fluxmq
    kind: FluxmqTopic
    listKind: FluxmqTopicList
    plural: fluxmqtopics
    shortNames:
    - fmqt
    singular: fluxmqtopic
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: Cluster
      type: string
    - jsonPath: .status.partitions
      name: Partitions
      type: integer
    - jsonPath: .status.replicationFactor
      name: Replicas
      type: integer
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
        description: FluxmqTopic is a topic of a FluxmqCluster.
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
            description: FluxmqTopicSpec is the wanted state of a topic.
            properties:
              adopt:
                description: If this is true, `deletionPolicy` also applies to a topic
                  that the resource did not create.
                type: boolean
              adoptOnly:
                description: |-
                  If this is true, the operator waits for the topic and never creates it. Use it where a cluster link creates the
                  topic. It implies `adopt`.
                type: boolean
              allowDataLoss:
                description: The keys of `config` that may be changed or removed although
                  that can delete records.
                items:
                  type: string
                maxItems: 100
                type: array
                x-kubernetes-list-type: set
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
              config:
                additionalProperties:
                  description: ConfigValue is the value of a key of a broker or a
                    topic. It has one line.
                  maxLength: 4096
                  type: string
                  x-kubernetes-validations:
                  - message: A value of config must be one line without control characters.
                    rule: '!self.matches(''[[:cntrl:]]'')'
                description: The topic's keys, with quoted values. The operator leaves
                  alone the keys that were never listed here.
                maxProperties: 256
                type: object
                x-kubernetes-validations:
                - message: config must not set the throttled replicas, because a move
                    of replicas sets and removes them
                  rule: '!(''leader.replication.throttled.replicas'' in self) && !(''follower.replication.throttled.replicas''
                    in self)'
                - messageExpression: '''The key %s of config must have at most 249
                    lower-case letters, digits, dots, dashes and underscores.''.format([self.filter(k,
                    !k.matches(''^[a-z0-9][a-z0-9._-]{0,248}$''))[0]])'
                  rule: '!self.exists(k, !k.matches(''^[a-z0-9][a-z0-9._-]{0,248}$''))'
              deletionPolicy:
                default: Retain
                description: |-
                  With `Delete`, deleting the resource deletes the topic and all its records. If the resource did not create the
                  topic, that also needs `adopt`.
                enum:
                - Retain
                - Delete
                type: string
              partitions:
                description: |-
                  The number of partitions. A topic can only gain partitions. Without this field, a new topic gets the cluster's
                  default.
                format: int32
                maximum: 1000000
                minimum: 1
                type: integer
              replicationFactor:
                description: |-
                  The number of replicas of a new topic. For an existing topic, the operator only reports a difference. Without
                  this field, a new topic gets the cluster's default.
                format: int32
                maximum: 32767
                minimum: 1
                type: integer
              topicName:
                description: The topic's name, if it differs from the resource's.
                  It cannot be changed.
                maxLength: 249
                type: string
                x-kubernetes-validations:
                - message: topicName may have only letters, digits, dots, underscores
                    and hyphens, and must not be . or ..
                  rule: self.matches('^[A-Za-z0-9._-]+$') && self != '.' && self !=
                    '..'
                - message: topicName cannot be changed, because a topic cannot be
                    renamed
                  rule: self == oldSelf
                - message: topicName cannot start with two underscores, which mark
                    internal topics
                  rule: '!self.startsWith(''__'')'
            required:
            - cluster
            type: object
            x-kubernetes-validations:
            - message: topicName cannot be added or removed, because a topic cannot
                be renamed
              rule: has(self.topicName) == has(oldSelf.topicName)
          status:
            default:
              observedGeneration: -1
            description: FluxmqTopicStatus is what the operator has seen and set.
            properties:
              conditions:
                description: |-
                  The condition `Ready` is true if the topic matches the resource. Otherwise `Stalled` is true if
                  you must act, and `Reconciling` is true if waiting may help.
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
              managedKeys:
                description: The keys that the operator removes from the topic when
                  they leave `config`.
                items:
                  type: string
                type: array
              observedGeneration:
                description: The generation that the conditions describe.
                format: int64
                type: integer
              origin:
                description: |-
                  Whether the resource has created the topic or found it. If an operator without this field has stored `topicId`,
                  the topic counts as created.
                enum:
                - Created
                - Found
                type: string
              partitions:
                description: The number of partitions that the topic has.
                format: int32
                type: integer
              replicationFactor:
                description: The lowest number of replicas among the topic's partitions.
                format: int32
                type: integer
              topicId:
                description: The id of the topic that the resource has created or
                  adopted. No other topic is changed or deleted.
                type: string
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: metadata.name must have at most 249 characters, because it is the
            topic's name
          rule: has(self.spec.topicName) || size(self.metadata.name) <= 249
        - message: spec.partitions cannot be lowered below the number that the topic
            has
          rule: '!has(self.spec.partitions) || self.spec.partitions >= oldSelf.spec.?partitions.orValue(0)
            || self.spec.partitions >= oldSelf.?status.?partitions.orValue(0)'
    served: true
    storage: true
    subresources:
      status: {}
