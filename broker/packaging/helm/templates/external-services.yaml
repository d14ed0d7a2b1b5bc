{{- $name := include "fluxmq.name" . }}
{{- $external := .Values.external }}
{{- if $external.enabled }}
{{- range $position, $id := prepend (until (int .Values.replicas) | toStrings) "bootstrap" }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-external{{ if $position }}-{{ $id }}{{ end }}
  {{- include "fluxmq.metadata" $ | nindent 2 }}
  {{- with $external.annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ quote $key }}: {{ replace "{id}" $id $value | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $external.type }}
  {{- with $external.trafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "fluxmq.selector" $ | nindent 4 }}
    {{- if $position }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
    {{- end }}
  # A node that is still catching up on some partitions may already lead others, and can bootstrap a client.
  publishNotReadyAddresses: true
  ports:
  - name: external
    port: {{ int $external.port }}
    targetPort: external
    {{- if eq $external.type "NodePort" }}
    nodePort: {{ add $external.nodePort $position }}
    {{- end }}
{{- end }}
{{- end }}
