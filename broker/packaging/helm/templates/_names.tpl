{{- define "fluxmq.name" -}}
{{- if .Values.fullnameOverride }}{{ .Values.fullnameOverride }}
{{- else if contains "fluxmq" .Release.Name }}{{ .Release.Name }}
{{- else }}{{ .Release.Name }}-fluxmq
{{- end }}
{{- end }}

{{- define "fluxmq.selector" -}}
app.kubernetes.io/name: fluxmq
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The Services and the disruption budget must not select the pod of a Job. */}}
{{- define "fluxmq.jobSelector" -}}
app.kubernetes.io/name: fluxmq-job
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The namespace and the labels of every object. */}}
{{- define "fluxmq.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "fluxmq.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* The name of the headless Service in the DNS. Each pod has a name below it. */}}
{{- define "fluxmq.domain" -}}
{{ include "fluxmq.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "fluxmq.bootstrapHost" -}}
{{ include "fluxmq.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "fluxmq.protocol" -}}
{{ if .Values.sasl.enabled }}SASL_{{ end }}{{ ternary "SSL" "PLAINTEXT" .Values.tls.enabled }}
{{- end }}

{{/* Each rendering must give the same id. Kafka's ids are 16 bytes in base64, so the last character is fixed. */}}
{{- define "fluxmq.clusterId" -}}
{{- $derived := printf "%s/%s" .Release.Namespace (include "fluxmq.name" .) | sha256sum | trunc 21 | printf "%sA" }}
{{- .Values.clusterId | default $derived }}
{{- end }}

{{- define "fluxmq.secretName" -}}
{{ .Values.existingSecret | default (printf "%s-credentials" (include "fluxmq.name" .)) }}
{{- end }}

{{- define "fluxmq.tlsSecretName" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "fluxmq.name" .)) }}
{{- end }}
