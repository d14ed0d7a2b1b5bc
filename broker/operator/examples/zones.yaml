# A dedicated controller and a pool of brokers in each of three zones. It needs two machines in each zone.
apiVersion: fluxmq.io/v1alpha1
kind: FluxmqCluster
metadata:
  name: main
spec:
  image: registry.example.com/fluxmq:0.5.0
  config:
    auto.create.topics.enable: "false"
    # A consumer that sets client.rack reads from a replica in its zone.
    replica.selector.class: org.apache.kafka.common.replica.RackAwareReplicaSelector
  pools:
  - {name: quoruma, firstId: 0, replicas: 1, voters: 1, roles: [controller], zone: zone-a, storage: {size: 20Gi}}
  - {name: quorumb, firstId: 1, replicas: 1, voters: 1, roles: [controller], zone: zone-b, storage: {size: 20Gi}}
  - {name: quorumc, firstId: 2, replicas: 1, voters: 1, roles: [controller], zone: zone-c, storage: {size: 20Gi}}
  - {name: a, firstId: 100, replicas: 1, roles: [broker], zone: zone-a, storage: {size: 100Gi}}
  - {name: b, firstId: 200, replicas: 1, roles: [broker], zone: zone-b, storage: {size: 100Gi}}
  - {name: c, firstId: 300, replicas: 1, roles: [broker], zone: zone-c, storage: {size: 100Gi}}
  external:
    enabled: true
    host: "kafka-{id}.example.com"
    bootstrapHost: kafka-bootstrap.example.com
    sourceRanges: [192.0.2.0/24]
    annotations:
      external-dns.alpha.kubernetes.io/hostname: "kafka-{id}.example.com"
  schemaRegistry: {enabled: true}
  monitoring: {podMonitor: true}
