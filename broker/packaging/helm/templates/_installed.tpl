{{/* What is installed already. `helm template` looks nothing up, so there each of these is empty. */}}

{{- define "fluxmq.running" -}}
{{ lookup "apps/v1" "StatefulSet" .Release.Namespace (include "fluxmq.name" .) | toJson }}
{{- end }}

{{/* Not empty if Helm itself applies the result. Other tools may create a hook like any other object. */}}
{{- define "fluxmq.runsHooks" -}}
{{ if or (include "fluxmq.running" . | fromJson) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "") }}yes{{ end }}
{{- end }}

{{/* The ids of the nodes that have a volume claim, separated by commas. */}}
{{- define "fluxmq.claimedIds" -}}
{{- $prefix := printf "data-%s-" (include "fluxmq.name" .) }}
{{- $ids := list }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if and (regexMatch (printf "^%s[0-9]+$" $prefix) .metadata.name) (not .metadata.deletionTimestamp) }}
{{- $ids = append $ids (trimPrefix $prefix .metadata.name) }}
{{- end }}
{{- end }}
{{- join "," $ids }}
{{- end }}

{{/* The data of installed.yaml, as the last installation or upgrade wrote it. */}}
{{- define "fluxmq.record" -}}
{{ (lookup "v1" "ConfigMap" .Release.Namespace (print (include "fluxmq.name" .) "-installed")).data | default dict | toJson }}
{{- end }}
