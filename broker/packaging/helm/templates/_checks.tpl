{{/* Mistakes that values.schema.json cannot describe in a sentence. */}}
{{- define "fluxmq.checkValues" -}}
{{- $name := include "fluxmq.name" . }}
{{- $external := .Values.external }}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,46}[a-z0-9])?$" $name) }}
{{- fail (printf "The name %q must start with a letter and have at most 48 lower-case letters, digits and dashes. Set fullnameOverride." $name) }}
{{- end }}
{{- if lt (int .Values.replicas) (int .Values.voters) }}
{{- fail (printf "replicas (%d) is less than voters (%d), so the quorum could not form. For a small cluster, set voters=1." (int .Values.replicas) (int .Values.voters)) }}
{{- end }}
{{- if and .Values.tls.existingSecret (not .Values.tls.enabled) }}
{{- fail "tls.existingSecret is set, but TLS is off. Set tls.enabled=true." }}
{{- end }}
{{- if and .Values.sasl.superUsers (not .Values.sasl.enabled) }}
{{- fail "sasl.superUsers is set, but SASL is off. Set sasl.enabled=true." }}
{{- end }}
{{- include "fluxmq.checkRacks" . }}
{{- include "fluxmq.checkTieredStorage" . }}
{{- if and (.Values.scaleGuard).enabled (semverCompare "<1.30.0-0" .Capabilities.KubeVersion.Version) }}
{{- fail "scaleGuard.enabled needs Kubernetes 1.30 or later." }}
{{- end }}
{{- with .Values.networkPolicy }}
{{- if and (or .clients .monitoring) (not .enabled) }}
{{- fail "networkPolicy lists clients or monitoring, but it is off. Set networkPolicy.enabled=true." }}
{{- end }}
{{- end }}
{{- if $external.enabled }}
{{- if not (or .Values.sasl.enabled $external.allowWithoutSasl) }}
{{- fail "external.enabled would let anyone who reaches the port read and delete all topics. Set sasl.enabled=true, or external.allowWithoutSasl=true." }}
{{- end }}
{{- if and (eq $external.type "LoadBalancer") (not (contains "{id}" $external.host)) }}
{{- fail "Each node has its own load balancer, so external.host must contain {id}, as in kafka-{id}.example.com." }}
{{- end }}
{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) (not $external.host) }}
{{- fail "The generated certificate cannot name the machines' addresses. Set external.host or tls.existingSecret." }}
{{- end }}
{{- if and (eq $external.type "NodePort") $external.sourceRanges }}
{{- fail "external.sourceRanges has no effect with NodePort. Remove it, or set external.type=LoadBalancer." }}
{{- end }}
{{- end }}
{{- end }}

{{- define "fluxmq.checkRacks" -}}
{{- $racks := .Values.racks | default dict }}
{{- if and $racks.fromZone $racks.byNode }}
{{- fail "Set only one of racks.fromZone and racks.byNode." }}
{{- end }}
{{- if and $racks.fromZone (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) }}
{{- fail "racks.fromZone needs Kubernetes 1.35 or later, which labels each pod with its zone. Set racks.byNode instead." }}
{{- end }}
{{- if and $racks.byNode (lt (len $racks.byNode) (int .Values.replicas)) }}
{{- fail (printf "racks.byNode has no rack for node %d. List one for each node." (len $racks.byNode)) }}
{{- end }}
{{- if and (or $racks.fromZone $racks.byNode) (contains "\nbroker.rack=" (include "fluxmq.properties" .)) }}
{{- fail "config: broker.rack cannot be set together with racks. Remove the key." }}
{{- end }}
{{- end }}

{{- define "fluxmq.checkTieredStorage" -}}
{{- $tier := .Values.tieredStorage | default dict }}
{{- $isStatic := eq ($tier.credentials | default "static") "static" }}
{{- if not $tier.enabled }}
{{- if or $tier.endpoint $tier.bucket $tier.existingSecret }}
{{- fail "tieredStorage names a store, but it is off. Set tieredStorage.enabled=true." }}
{{- end }}
{{- else if not (and $tier.endpoint $tier.bucket) }}
{{- fail "tieredStorage needs an endpoint and a bucket." }}
{{- else if and $isStatic (not $tier.existingSecret) }}
{{- fail "Static credentials need tieredStorage.existingSecret. For a role, set tieredStorage.credentials." }}
{{- else if and $tier.existingSecret (not $isStatic) }}
{{- fail "tieredStorage.existingSecret has an effect only with static credentials. Remove it." }}
{{- end }}
{{- end }}

{{/* What all nodes must agree on. The StatefulSet's annotations and installed.yaml record it. */}}
{{- define "fluxmq.fixedValues" -}}
fluxmq/voters: {{ int .Values.voters | quote }}
fluxmq/tls.enabled: {{ .Values.tls.enabled | quote }}
fluxmq/sasl.enabled: {{ .Values.sasl.enabled | quote }}
fluxmq/clusterId: {{ include "fluxmq.clusterId" . | quote }}
fluxmq/clusterDomain: {{ .Values.clusterDomain | quote }}
{{- end }}
