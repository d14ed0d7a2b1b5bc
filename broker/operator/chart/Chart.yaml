apiVersion: v2
name: fluxmq-operator
description: The Kubernetes operator of fluxmq
type: application
version: 0.3.0
appVersion: 0.3.0
# A pool gets its node ids from a StatefulSet's ordinals.start, which is stable since 1.31.
kubeVersion: ">=1.31.0-0"
