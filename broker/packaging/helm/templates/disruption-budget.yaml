apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "fluxmq.name" . }}
  {{- include "fluxmq.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "fluxmq.selector" . | nindent 6 }}
