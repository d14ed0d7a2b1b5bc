{{/* What is installed already. `helm template` looks nothing up, so there each of these is empty. */}}

{{/*
Invariant: the rights that chart 0.2.0 needed are enough to upgrade its releases. They include none
on claims or Jobs. A refused lookup ends the rendering, and older versions of Helm evaluate all arguments of `and` and
`or`, so such a lookup needs an `if` of its own.
*/}}

{{- define "fluxmq.running" -}}
{{ lookup "apps/v1" "StatefulSet" .Release.Namespace (include "fluxmq.name" .) | toJson }}
{{- end }}

{{/* Not empty if Helm itself applies the result. Other tools may create a hook like any other object. */}}
{{- define "fluxmq.runsHooks" -}}
{{- if or (include "fluxmq.running" . | fromJson) (lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt") }}yes
{{- /* The namespace may not exist yet. Helm lists Secrets itself to find its releases, and an empty list counts. */}}
{{- else if lookup "v1" "Secret" .Release.Namespace "" }}yes
{{- end }}
{{- end }}

{{/* Not empty if the release was installed by a chart that kept no record and had no hooks. */}}
{{- define "fluxmq.predatesRecord" -}}
{{- $record := include "fluxmq.record" . | fromJson }}
{{- if and .Release.IsUpgrade (or $record.predatesRecord (not $record)) }}yes{{ end }}
{{- end }}

{{/* The ids of the earlier StatefulSet's nodes, as far as the record and orphaned pods show them. */}}
{{- define "fluxmq.knownIds" -}}
{{- $count := int (include "fluxmq.record" . | fromJson).replicas }}
{{- range $id := until (int (add1 (add .Values.replicas (len (.Values.decommissioned | default list))))) }}
{{- if $.Release.IsUpgrade }}
{{- if lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" (include "fluxmq.name" $) $id) }}
{{- $count = max $count (add1 $id) }}
{{- end }}
{{- end }}
{{- end }}
{{- until (int $count) | join "," }}
{{- end }}

{{/* The ids of the nodes that have a volume claim, separated by commas. Without a list, every known node counts. */}}
{{- define "fluxmq.claimedIds" -}}
{{- if eq (toString .Values.listClaims) "never" }}{{ include "fluxmq.knownIds" . }}
{{- else }}{{ include "fluxmq: an earlier installation may have left claims. If you may not list them, set listClaims=never" . }}
{{- end }}
{{- end }}

{{/* If the lookup is refused, Helm prints this name. */}}
{{- define "fluxmq: an earlier installation may have left claims. If you may not list them, set listClaims=never" -}}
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
