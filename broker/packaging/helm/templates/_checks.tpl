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

{{/* What all nodes must agree on. The StatefulSet records it in its annotations. */}}
{{- define "fluxmq.fixedValues" -}}
fluxmq/voters: {{ int .Values.voters | quote }}
fluxmq/tls.enabled: {{ .Values.tls.enabled | quote }}
fluxmq/sasl.enabled: {{ .Values.sasl.enabled | quote }}
fluxmq/clusterId: {{ include "fluxmq.clusterId" . | quote }}
fluxmq/clusterDomain: {{ .Values.clusterDomain | quote }}
{{- end }}

{{/* Upgrades that would harm the running cluster. `helm template` looks nothing up, so it skips these checks. */}}
{{- define "fluxmq.checkUpgrade" -}}
{{- $name := include "fluxmq.name" . }}
{{- with $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $recorded := $running.metadata.annotations | default dict }}
{{- range $key, $value := include "fluxmq.fixedValues" $ | fromYaml }}
{{- if and (hasKey $recorded $key) (ne (get $recorded $key) $value) }}
{{- fail (printf "%s cannot change from %s to %s, because the updated pods could not join the others. Keep the installed value." (base $key) (get $recorded $key) $value) }}
{{- end }}
{{- end }}

{{- range $id := untilStep (int $.Values.replicas) (int $running.spec.replicas) 1 }}
{{- if not (has (toString $id) (toStrings $.Values.decommissioned)) }}
{{- fail (printf "Lowering replicas would remove node %d with its partitions. Decommission the node first, and then list its id in decommissioned." $id) }}
{{- end }}
{{- end }}

{{- /* Kubernetes updates the pods from the highest ordinal down, and does not wait for lower ones. */}}
{{- if and (eq $.Values.updateStrategy "RollingUpdate") (ne (get $recorded "fluxmq/pod-checksum") (include "fluxmq.pod" $ | sha256sum)) }}
{{- $unready := "" }}
{{- range $id := until (int (min $.Values.replicas $running.spec.replicas)) }}
{{- $pod := printf "%s-%d" $name $id }}
{{- $ready := false }}
{{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace $pod) }}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $ready = true }}{{ end }}
{{- end }}
{{- if not $ready }}{{ $unready = $pod }}
{{- else if $unready }}
{{- fail (printf "Pod %s is not ready, and this upgrade would stop %s too. Wait until it is ready. If the upgrade repairs it, set updateStrategy=OnDelete and delete that pod first." $unready $pod) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
