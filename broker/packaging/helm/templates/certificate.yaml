{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) }}
{{- $name := include "fluxmq.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $hosts := list "localhost" (include "fluxmq.bootstrapHost" .) (include "fluxmq.domain" .) (print "*." (include "fluxmq.domain" .)) }}
{{- range list $name (print $name "-nodes") }}
{{- $hosts = concat $hosts (list . (print . "." $namespace) (print . "." $namespace ".svc")) }}
{{- end }}
{{- if .Values.external.enabled }}
{{- $hosts = append $hosts .Values.external.bootstrapHost }}
{{- range $id := until (int .Values.replicas) }}
{{- $hosts = append $hosts (replace "{id}" (toString $id) $.Values.external.host) }}
{{- end }}
{{- end }}

{{- /* A running node refuses a certificate without its current host, so the earlier names stay. */}}
{{- $stored := lookup "v1" "Secret" $namespace (include "fluxmq.tlsSecretName" .) }}
{{- $storedHosts := dig "metadata" "annotations" "fluxmq/hosts" "" $stored }}
{{- $hosts = concat $hosts (splitList "," $storedHosts) | compact | uniq | sortAlpha }}
{{- $data := $stored.data | default dict }}
{{- if ne $storedHosts (join "," $hosts) }}
{{- $authority := "" }}
{{- if hasKey $data "ca.key" }}{{ $authority = buildCustomCert (get $data "ca.crt") (get $data "ca.key") }}
{{- else }}{{ $authority = genCA (print $name " authority") 3650 }}
{{- end }}
{{- $addresses := list }}
{{- $names := list }}
{{- range $hosts }}
{{- if regexMatch `^(\d+\.){3}\d+$` . }}{{ $addresses = append $addresses . }}
{{- else }}{{ $names = append $names . }}
{{- end }}
{{- end }}
{{- $new := genSignedCert $name $addresses $names 3650 $authority }}
{{- $data = dict "ca.crt" (b64enc $authority.Cert) "ca.key" (b64enc $authority.Key) "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) }}
{{- end -}}
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ include "fluxmq.tlsSecretName" . }}
  {{- include "fluxmq.metadata" . | nindent 2 }}
  annotations:
    # Clients trust this authority, also after a new installation.
    helm.sh/resource-policy: keep
    fluxmq/hosts: {{ join "," $hosts | quote }}
data: {{ toYaml $data | nindent 2 }}
{{- end }}
