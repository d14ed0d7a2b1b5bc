# Three nodes that are both brokers and voters, with TLS and SASL. docs/deploy/kubernetes-operator.md is the guide.
apiVersion: fluxmq.io/v1alpha1
kind: FluxmqCluster
metadata:
  name: main
spec:
  image: registry.example.com/fluxmq:0.5.0
  pools:
  - name: a
    replicas: 3
    voters: 3
    storage: {size: 20Gi}
    # With "required", which is the default, each pod needs a machine of its own.
    podTemplate: {antiAffinity: preferred}
