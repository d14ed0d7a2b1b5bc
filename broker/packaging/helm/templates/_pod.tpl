{{/* The external address of the pod. Kubernetes replaces $(NAME), and the node replaces ${dir:...}. */}}
{{- define "fluxmq.externalAddress" -}}
{{ .Values.external.host | replace "{id}" "$(NODE_ID)" | default "[$(HOST_IP)]" }}:
{{- if eq .Values.external.type "NodePort" }}${dir:/etc/fluxmq/config:node-port-$(NODE_ID)}
{{- else }}{{ int .Values.external.port }}
{{- end }}
{{- end }}

{{/* The image and its restrictions, for every container. */}}
{{- define "fluxmq.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* What the pods of the nodes and of the Job have. */}}
{{- define "fluxmq.podSettings" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- range $field, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
{{- if $value }}
{{ $field }}: {{ toYaml $value | nindent 2 }}
{{- end }}
{{- end }}
{{- with .Values.podSecurityContext }}
securityContext: {{ toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
{{- range . }}
- name: {{ quote . }}
{{- end }}
{{- end }}
{{- end }}

{{/* What both containers of a node have. It ends with the list `env`, so that a container can add to it. */}}
{{- define "fluxmq.container" -}}
{{- $host := printf "%s-$(NODE_ID).%s" (include "fluxmq.name" .) (include "fluxmq.domain" .) -}}
{{ include "fluxmq.image" . }}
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
{{- if (.Values.tieredStorage).existingSecret }}
- {name: bucket, mountPath: /etc/fluxmq/bucket, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 0 }}{{ end }}
env:
- name: NODE_ID
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
- name: HOST_IP
  valueFrom: {fieldRef: {fieldPath: status.hostIP}}
- name: KAFKA_ADVERTISED_HOST_ADDRESSES
  valueFrom: {fieldRef: {fieldPath: status.podIPs}}
- name: KAFKA_NODE_ID
  value: $(NODE_ID)
- name: KAFKA_ADVERTISED_LISTENERS
  value: INTERNAL://{{ $host }}:9092,CONTROLLER://{{ $host }}:9093
    {{- if .Values.external.enabled }},EXTERNAL://{{ include "fluxmq.externalAddress" . }}{{ end }}
{{- if (.Values.racks).fromZone }}
- name: KAFKA_BROKER_RACK
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
{{- else if (.Values.racks).byNode }}
- name: KAFKA_BROKER_RACK
  value: ${dir:/etc/fluxmq/config:rack-$(NODE_ID)}
{{- end }}
{{- with .Values.extraEnv }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}

{{- define "fluxmq.pod" -}}
{{- $passwordsFrom := include "fluxmq.passwordsFrom" . -}}
metadata:
  labels: {{ merge (include "fluxmq.selector" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 4 }}
  annotations:
    kubectl.kubernetes.io/default-container: fluxmq
    # A node reads its configuration only at its start, so a change must replace the pods.
    fluxmq/config-checksum: {{ print (include "fluxmq.properties" .) (int .Values.external.nodePort) | sha256sum | quote }}
    {{- with (.Values.racks).byNode }}
    fluxmq/racks-checksum: {{ toJson . | sha256sum | quote }}
    {{- end }}
    {{- with .Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- include "fluxmq.podSettings" . | nindent 2 }}
  terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
  {{- if .Values.topologySpreadConstraints }}
  topologySpreadConstraints: {{ toYaml .Values.topologySpreadConstraints | nindent 2 }}
  {{- else if (.Values.racks).fromZone }}
  # A strict rule could leave a pod Pending, because its volume cannot move to another zone.
  topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{ include "fluxmq.selector" . | nindent 8 }}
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
    {{- if eq $passwordsFrom "arguments" }}
    - --add-scram=SCRAM-SHA-512=[name=node,password=$(NODE_PASSWORD)]
    - --add-scram=SCRAM-SHA-512=[name=admin,password=$(ADMIN_PASSWORD)]
    {{- else if eq $passwordsFrom "format" }}
    - --add-scram-file=node=/etc/fluxmq/secrets/node-password
    - --add-scram-file=admin=/etc/fluxmq/secrets/admin-password
    {{- end }}
    {{- include "fluxmq.container" . | nindent 4 }}
    {{- if eq $passwordsFrom "arguments" }}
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
    - {name: reserved, containerPort: 9091}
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
      {{- if semverCompare "<1.34.3-0" .Capabilities.KubeVersion.Version }}
      # This version may ignore minReadySeconds for parallel pods (Kubernetes #119234), so the probe waits instead.
      successThreshold: {{ div (add .Values.minReadySeconds 3) 2 }}
      {{- end }}
    {{- include "fluxmq.container" . | nindent 4 }}
    {{- if eq $passwordsFrom "files" }}
    - {name: KAFKA_INTER_BROKER_USER, value: node}
    - {name: KAFKA_INTER_BROKER_PASSWORD_FILE, value: /etc/fluxmq/secrets/node-password}
    - {name: KAFKA_CLIENT_USERS, value: admin}
    - {name: KAFKA_CLIENT_PASSWORDS_FILE, value: /etc/fluxmq/secrets/admin-password}
    {{- end }}
    {{- if and (eq (int .Values.voters) 1) (not (contains "KAFKA_RAFT_FOUNDING_WAIT_MS" (toJson .Values.extraEnv))) }}
    - name: KAFKA_RAFT_FOUNDING_WAIT_MS  # See formed.yaml.
      valueFrom:
        configMapKeyRef: {name: {{ include "fluxmq.name" . }}-formed, key: raft.founding.wait.ms, optional: true}
    {{- end }}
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
  {{- with (.Values.tieredStorage).existingSecret }}
  - name: bucket
    secret: {secretName: {{ quote . }}, defaultMode: 288}
  {{- end }}
  {{- with .Values.extraVolumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
