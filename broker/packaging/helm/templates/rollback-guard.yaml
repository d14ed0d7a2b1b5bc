{{- /*
Invariant: `helm rollback` removes no node.

A rollback renders nothing. It only runs the stored hooks of the revision that it returns to. So each node that could be
removed has an immutable ConfigMap, and the hook of a revision with N pods creates that of node N. If node N exists, the
API server refuses the hook, and Helm prints its name. This needs no pod, so a broken cluster can still be rolled back.
*/}}
{{- if include "fluxmq.runsHooks" . }}
{{- $prefix := print (include "fluxmq.name" .) "-rollback-would-remove-node" }}
{{- range $id := untilStep (int .Values.voters) (int .Values.replicas) 1 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $prefix }}-{{ $id }}
  {{- include "fluxmq.metadata" $ | nindent 2 }}
immutable: true
data:
  {{- /* A later chart cannot change this text. */}}
  purpose: While this object exists, helm cannot roll back to a revision without this node.
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $prefix }}-{{ int .Values.replicas }}
  {{- include "fluxmq.metadata" . | nindent 2 }}
  annotations:
    helm.sh/hook: pre-rollback
    # The default policy would delete the existing object first.
    helm.sh/hook-delete-policy: hook-succeeded
{{- end }}
