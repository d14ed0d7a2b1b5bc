{{- define "fluxmq-operator.name" -}}
{{ .Release.Name }}{{ if not (contains "fluxmq-operator" .Release.Name) }}-fluxmq-operator{{ end }}
{{- end }}

{{- define "fluxmq-operator.selector" -}}
app.kubernetes.io/name: fluxmq-operator
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* It takes the root context, a name and a namespace, which is empty for an object of the whole cluster. */}}
{{- define "fluxmq-operator.metadata" -}}
metadata:
  name: {{ index . 1 }}
  {{- with index . 2 }}
  namespace: {{ quote . }}
  {{- end }}
  labels:
    {{- include "fluxmq-operator.selector" (first .) | nindent 4 }}
    app.kubernetes.io/managed-by: {{ (first .).Release.Service }}
{{- end }}
