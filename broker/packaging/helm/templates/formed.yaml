{{- /*
Invariant: a single voter forms its cluster once.

A single voter with an empty volume forms a cluster if no broker calls it within raft.founding.wait.ms. When the cluster
has formed, the ConfigMap NAME-formed raises that time to its maximum. It is a hook, so neither a rollback nor
`helm uninstall` removes it. Several voters need none of this, because they form a cluster only if all are empty.
*/}}
{{- define "fluxmq.formedHook" -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "fluxmq.name" (first .) }}-formed
  {{- include "fluxmq.metadata" (first .) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ last . }}-install,{{ last . }}-upgrade
    helm.sh/hook-weight: "1"
{{- end }}

{{- if and (eq (int .Values.voters) 1) (include "fluxmq.runsHooks" .) }}
{{- $name := include "fluxmq.name" . }}
{{- $running := include "fluxmq.running" . | fromJson }}
{{- $stored := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-formed") }}
{{- $isRecorded := $stored.data }}
{{- if and $isRecorded (not $running) (ne (toString .Values.listClaims) "never") }}
{{- $pod := (lookup "v1" "Pod" .Release.Namespace (print $name "-0")).metadata }}
{{- if and $pod .Release.IsUpgrade }}{{/* An orphaned pod still has its claim. */}}
{{- else if not (include "fluxmq.claimedIds" .) }}
{{- $isRecorded = false }}
---
# The earlier cluster's claims are deleted, so a new cluster may form.
{{ include "fluxmq.formedHook" (list . "pre") }}
{{- end }}
{{- end }}

{{- $hasFormed := gt (dig "status" "readyReplicas" 0 $running | int) 0 }}
{{- if and (include "fluxmq.predatesRecord" .) (or (not $stored) (and $isRecorded (dig "metadata" "annotations" "helm.sh/resource-policy" "" $stored))) }}
{{- /* Its account may lack the rights for hooks, so this release gets a kept object as soon as a pod is ready. */}}
{{- if or $isRecorded (and $hasFormed (gt (int .Values.replicas) 1)) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-formed
  {{- include "fluxmq.metadata" . | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  raft.founding.wait.ms: "2147483647"
{{- end }}
{{- else if and (not $isRecorded) (gt (int .Values.replicas) 1) }}
---
{{ include "fluxmq.formedHook" (list . (ternary "pre" "post" $hasFormed)) }}
data:
  raft.founding.wait.ms: "2147483647"
{{- if not $hasFormed }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-forming
  {{- include "fluxmq.metadata" . | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 20
  template:
    metadata:
      labels: {{ merge (include "fluxmq.jobSelector" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
    spec:
      restartPolicy: OnFailure
      {{- include "fluxmq.podSettings" . | nindent 6 }}
      containers:
      - name: wait
        args: [health, "http://{{ $name }}-0.{{ include "fluxmq.domain" . }}:9644/ready"]
        {{- include "fluxmq.image" . | nindent 8 }}
        resources:
          limits: {cpu: 100m, memory: 128Mi}
{{- end }}
{{- end }}
{{- end }}
