apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "fluxmq.name" . }}
  {{- include "fluxmq.metadata" . | nindent 2 }}
data:
  server.properties: |
    {{- include "fluxmq.properties" . | nindent 4 }}
  {{- range $id, $rack := (.Values.racks).byNode }}
  rack-{{ $id }}: {{ quote $rack }}
  {{- end }}
  {{- if and .Values.external.enabled (eq .Values.external.type "NodePort") }}
  {{- range $id := until (int .Values.replicas) }}
  node-port-{{ $id }}: {{ add $.Values.external.nodePort 1 $id | quote }}
  {{- end }}
  {{- end }}
