apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "fluxmq.name" . }}-installed
  {{- include "fluxmq.metadata" . | nindent 2 }}
  annotations:
    # The volumes outlive the release, and a new installation over them is checked against these values.
    helm.sh/resource-policy: keep
data:
  replicas: {{ int .Values.replicas | quote }}
  {{- if include "fluxmq.predatesRecord" . }}
  predatesRecord: "true"
  {{- end }}
  {{- range $key, $value := include "fluxmq.fixedValues" . | fromYaml }}
  {{ base $key }}: {{ quote $value }}
  {{- end }}
