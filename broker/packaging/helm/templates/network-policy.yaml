{{- $policy := .Values.networkPolicy | default dict }}
{{- if $policy.enabled }}
{{- /* A rule with an empty `from` would admit everything. */}}
{{- $ownNamespace := list (dict "podSelector" dict) -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "fluxmq.name" . }}
  {{- include "fluxmq.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ include "fluxmq.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
  - from:
    - podSelector:
        matchLabels: {{ include "fluxmq.selector" . | nindent 10 }}
  - from: {{ $policy.clients | default $ownNamespace | toYaml | nindent 4 }}
    ports:
    - port: 9092
    {{- if (.Values.schemaRegistry).enabled }}
    - port: 8081
    {{- end }}
  - from: {{ $policy.monitoring | default $ownNamespace | toYaml | nindent 4 }}
    - podSelector:
        matchLabels: {{ include "fluxmq.jobSelector" . | nindent 10 }}
    ports:
    - port: 9644
  {{- if .Values.external.enabled }}
  # A load balancer may replace the client's address, so external.sourceRanges is left to it.
  - ports:
    - port: 9094
  {{- end }}
{{- end }}
