{{/* The external address of the pod. Kubernetes replaces $(NAME), and the node replaces ${dir:...}. */}}
{{- define "fluxmq.externalAddress" -}}
{{ .Values.external.host | replace "{id}" "$(NODE_ID)" | default "$(HOST_IP)" }}:
{{- if eq .Values.external.type "NodePort" }}${dir:/etc/fluxmq/config:node-port-$(NODE_ID)}
{{- else }}{{ int .Values.external.port }}
{{- end }}
{{- end }}

{{/* What both containers have. It ends with the list `env`, so that a container can add to it. */}}
{{- define "fluxmq.container" -}}
{{- $host := printf "%s-$(NODE_ID).%s" (include "fluxmq.name" .) (include "fluxmq.domain" .) -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
terminationMessagePolicy: FallbackToLogsOnError
{{- with .Values.resources }}
resources: {{ toYaml . | nindent 2 }}
{{- end }}
volumeMounts:
- {name: data, mountPath: /var/lib/fluxmq}
- {name: config, mountPath: /etc/fluxmq/config, readOnly: true}
- {name: secrets, mountPath: /etc/fluxmq/secrets, readOnly: true}
{{- if .Values.tls.enabled }}
- {name: tls, mountPath: /etc/fluxmq/tls, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 0 }}{{ end }}
env:
- name: NODE_ID
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
- name: HOST_IP
  valueFrom: {fieldRef: {fieldPath: status.hostIP}}
- name: KAFKA_NODE_ID
  value: $(NODE_ID)
- name: KAFKA_ADVERTISED_LISTENERS
  value: INTERNAL://{{ $host }}:9092,CONTROLLER://{{ $host }}:9093
    {{- if .Values.external.enabled }},EXTERNAL://{{ include "fluxmq.externalAddress" . }}{{ end }}
{{- with .Values.extraEnv }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}

{{- define "fluxmq.pod" -}}
metadata:
  labels: {{ merge (include "fluxmq.selector" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 4 }}
  annotations:
    kubectl.kubernetes.io/default-container: fluxmq
    # A node reads its configuration only at its start, so a change must replace the pods.
    fluxmq/config-checksum: {{ print (include "fluxmq.properties" .) (int .Values.external.nodePort) | sha256sum | quote }}
    {{- with .Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
  {{- range $field, $value := pick .Values "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" }}
  {{- if $value }}
  {{ $field }}: {{ toYaml $value | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- with .Values.podSecurityContext }}
  securityContext: {{ toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
  {{- end }}
  {{- if ne .Values.antiAffinity "none" }}
  {{- $labels := include "fluxmq.selector" . | fromYaml }}
  {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $labels) }}
  {{- if eq .Values.antiAffinity "preferred" }}{{ $term = dict "weight" 100 "podAffinityTerm" $term }}{{ end }}
  affinity:
    podAntiAffinity:
      {{ .Values.antiAffinity }}DuringSchedulingIgnoredDuringExecution: {{ list $term | toYaml | nindent 6 }}
  {{- end }}
  initContainers:
  # An empty volume gets the cluster's id, so that the node joins no other cluster. The users count
  # only when the cluster forms.
  - name: format
    args:
    - format
    - --config=/etc/fluxmq/config/server.properties
    - --cluster-id={{ include "fluxmq.clusterId" . }}
    - --ignore-formatted
    {{- if .Values.sasl.enabled }}
    - --add-scram=SCRAM-SHA-512=[name=node,password=$(NODE_PASSWORD)]
    - --add-scram=SCRAM-SHA-512=[name=admin,password=$(ADMIN_PASSWORD)]
    {{- end }}
    {{- include "fluxmq.container" . | nindent 4 }}
    {{- if .Values.sasl.enabled }}
    - name: NODE_PASSWORD
      valueFrom: {secretKeyRef: {name: {{ include "fluxmq.secretName" . | quote }}, key: node-password}}
    - name: ADMIN_PASSWORD
      valueFrom: {secretKeyRef: {name: {{ include "fluxmq.secretName" . | quote }}, key: admin-password}}
    {{- end }}
  containers:
  - name: fluxmq
    args: [server, --config, /etc/fluxmq/config/server.properties]
    ports:
    - {name: internal, containerPort: 9092}
    - {name: controller, containerPort: 9093}
    {{- if .Values.external.enabled }}
    - {name: external, containerPort: 9094}
    {{- end }}
    - {name: http, containerPort: 9644}
    {{- if (.Values.schemaRegistry).enabled }}
    - {name: registry, containerPort: 8081}
    {{- end }}
    # /live does not depend on other nodes, so a node that waits for its quorum is not killed.
    startupProbe:
      httpGet: {path: /live, port: http}
      periodSeconds: 1
      timeoutSeconds: 5
      failureThreshold: 600
    livenessProbe:
      httpGet: {path: /live, port: http}
      periodSeconds: 10
      timeoutSeconds: 5
      failureThreshold: 6
    # Rolling updates and the disruption budget wait for this.
    readinessProbe:
      httpGet: {path: /in-sync, port: http}
      periodSeconds: 2
      timeoutSeconds: 5
      failureThreshold: 3
    {{- include "fluxmq.container" . | nindent 4 }}
  volumes:
  - name: config
    configMap: {name: {{ include "fluxmq.name" . }}}
  - name: secrets
    secret: {secretName: {{ include "fluxmq.secretName" . | quote }}, defaultMode: 288}  # 0440
  {{- if .Values.tls.enabled }}
  - name: tls
    secret:
      secretName: {{ include "fluxmq.tlsSecretName" . | quote }}
      defaultMode: 288
      items:  # The authority's key stays out of the pod.
      - {key: tls.crt, path: tls.crt}
      - {key: tls.key, path: tls.key}
      - {key: ca.crt, path: ca.crt}
  {{- end }}
  {{- with .Values.extraVolumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
