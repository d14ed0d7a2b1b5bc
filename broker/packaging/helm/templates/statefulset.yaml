{{- include "fluxmq.checkValues" . }}
{{- include "fluxmq.checkUpgrade" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "fluxmq.name" . }}
  {{- include "fluxmq.metadata" . | nindent 2 }}
  annotations:
    {{- include "fluxmq.fixedValues" . | nindent 4 }}
    fluxmq/pod-checksum: {{ include "fluxmq.pod" . | sha256sum | quote }}
    fluxmq/may-shrink: {{ include "fluxmq.mayShrink" . | quote }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ include "fluxmq.name" . }}-nodes
  # No pod is ready without a quorum, so the pods cannot start one after another.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ .Values.updateStrategy }}
    {{- if eq .Values.updateStrategy "RollingUpdate" }}
    # Helm must own this field. If the API server filled it in, it would refuse a later change to OnDelete.
    rollingUpdate: {partition: 0}
    {{- end }}
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels: {{ include "fluxmq.selector" . | nindent 6 }}
  template: {{ include "fluxmq.pod" . | nindent 4 }}
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .Values.persistence.storageClass }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources:
        requests:
          storage: {{ .Values.persistence.size }}
