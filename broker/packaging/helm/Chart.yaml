apiVersion: v2
name: fluxmq
description: A clustered message broker that speaks the Kafka protocol
type: application
version: 0.5.0
appVersion: 0.5.0
# A pod reads its node id from the label apps.kubernetes.io/pod-index, which came with 1.28.
kubeVersion: ">=1.28.0-0"
