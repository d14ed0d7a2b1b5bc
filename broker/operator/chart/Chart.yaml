apiVersion: v2
name: fluxmq-operator
description: The Kubernetes operator of fluxmq
type: application
version: 0.5.0
appVersion: 0.5.0
# The rules of the resources use CEL's format library, which the API server accepts since 1.32.
kubeVersion: ">=1.32.0-0"
