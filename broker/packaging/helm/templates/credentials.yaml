{{- if not .Values.existingSecret }}
{{- $name := include "fluxmq.secretName" . }}
{{- $stored := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- $keys := ternary (list "cluster-secret" "node-password" "admin-password") (list "cluster-secret") .Values.sasl.enabled }}
{{- $values := dict }}
{{- range $keys }}{{ $_ := set $values . (get $stored . | b64dec | default (randAlphaNum 40)) }}{{ end -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "fluxmq.metadata" . | nindent 2 }}
  annotations:
    # The volumes outlive the release, and the users in them have these passwords.
    helm.sh/resource-policy: keep
data:
  {{- range $key, $value := $values }}
  {{ $key }}: {{ b64enc $value }}
  {{- end }}
  admin.properties: {{ include "fluxmq.adminProperties" (list . (get $values "admin-password")) | b64enc }}
{{- end }}
