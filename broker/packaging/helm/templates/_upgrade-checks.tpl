{{/* Changes that would harm the installed cluster. `helm template` looks nothing up, so it skips these checks. */}}
{{- define "fluxmq.checkUpgrade" -}}
{{- with $running := include "fluxmq.running" . | fromJson }}
{{- $recorded := $running.metadata.annotations | default dict }}
{{- range $key, $value := include "fluxmq.fixedValues" $ | fromYaml }}
{{- if and (hasKey $recorded $key) (ne (get $recorded $key) $value) }}
{{- fail (printf "%s cannot change from %s to %s, because the updated pods could not join the others. Keep the installed value." (base $key) (get $recorded $key) $value) }}
{{- end }}
{{- end }}

{{- /* If `kubectl scale` has stopped nodes, they still have their partitions. */}}
{{- $installed := max $running.spec.replicas (include "fluxmq.record" $ | fromJson).replicas }}
{{- range $id := untilStep (int $.Values.replicas) (int $installed) 1 }}
{{- if not (has (toString $id) (toStrings $.Values.decommissioned)) }}
{{- fail (printf "Lowering replicas would remove node %d with its partitions. Decommission the node first, and then list its id in decommissioned." $id) }}
{{- end }}
{{- end }}

{{- include "fluxmq.checkPersistence" (list $.Values.persistence $running) }}

{{- /* Kubernetes updates the pods from the highest ordinal down, and does not wait for lower ones. */}}
{{- if and (eq $.Values.updateStrategy "RollingUpdate") (ne (get $recorded "fluxmq/pod-checksum") (include "fluxmq.pod" $ | sha256sum)) }}
{{- $unready := "" }}
{{- range $id := until (int (min $.Values.replicas $running.spec.replicas)) }}
{{- $pod := printf "%s-%d" $running.metadata.name $id }}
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
{{- else }}
{{- include "fluxmq.checkKeptClaims" . }}
{{- end }}
{{- end }}

{{/* A quantity in bytes. The API server stores 1.5Gi as 1536Mi, and 1.1Gi in thousandths of a byte. */}}
{{- define "fluxmq.bytes" -}}
{{- $units := dict "m" 0.001 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15
    "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 }}
{{- $number := regexFind "^[0-9.]+" . }}
{{- mulf $number (get $units (trimPrefix $number .)) | printf "%.0f" }}
{{- end }}

{{/* Kubernetes refuses a new claim template, but by then Helm has changed the ConfigMap that the pods read. */}}
{{- define "fluxmq.checkPersistence" -}}
{{- $wanted := first . }}
{{- $running := last . }}
{{- $claim := (first $running.spec.volumeClaimTemplates).spec }}
{{- $size := $claim.resources.requests.storage }}
{{- if ne (include "fluxmq.bytes" $size) (include "fluxmq.bytes" $wanted.size) }}
{{- fail (printf "persistence.size cannot change from %s to %s while the StatefulSet exists. To grow the volumes, raise the size of each claim, run `kubectl -n %s delete statefulset %s --cascade=orphan`, and upgrade again. Volumes cannot shrink." $size $wanted.size $running.metadata.namespace $running.metadata.name) }}
{{- end }}
{{- if ne (get $claim "storageClassName") $wanted.storageClass }}
{{- fail (printf "persistence.storageClass cannot change from %q to %q. Keep the installed value." (get $claim "storageClassName") $wanted.storageClass) }}
{{- end }}
{{- end }}

{{/*
A new StatefulSet continues the cluster on the claims that an earlier one has left. The claims are listed only if the
values do not fit the known nodes, or if a kept Secret is the only trace of an earlier installation.
*/}}
{{- define "fluxmq.checkKeptClaims" -}}
{{- $known := include "fluxmq.knownIds" . }}
{{- $isUnknown := and (not $known) (not .Values.existingSecret) (lookup "v1" "Secret" .Release.Namespace (include "fluxmq.secretName" .)) }}
{{- if or $isUnknown (include "fluxmq.harmToClaims" (list . $known)) (eq (toString .Values.listClaims) "always") }}
{{- with include "fluxmq.harmToClaims" (list . (include "fluxmq.claimedIds" .)) }}
{{- fail (splitList "\n" . | first) }}
{{- end }}
{{- end }}
{{- end }}

{{/* It takes the root context and the ids of the claims. Each line of the result is a reason to refuse the values. */}}
{{- define "fluxmq.harmToClaims" -}}
{{- $ := first . }}
{{- $name := include "fluxmq.name" $ }}
{{- with $ids := last . }}
{{- $record := include "fluxmq.record" $ | fromJson }}
{{- /* Chart 0.2.0 kept no record, but its Secret shows that SASL was on. */}}
{{- if and (not $record) (not $.Values.existingSecret) (dig "data" "node-password" "" (lookup "v1" "Secret" $.Release.Namespace (include "fluxmq.secretName" $))) }}
{{- $record = dict "sasl.enabled" "true" }}
{{- end }}
{{- range $key, $value := include "fluxmq.fixedValues" $ | fromYaml }}
{{- if and (hasKey $record (base $key)) (ne (get $record (base $key)) $value) }}
{{- printf "%s cannot change from %s to %s, because the claims data-%s-* hold an earlier installation. Keep its value, or install under another name.\n" (base $key) (get $record (base $key)) $value $name }}
{{- end }}
{{- end }}
{{- range $id := splitList "," $ids }}
{{- if and (ge (int $id) (int $.Values.replicas)) (not (has $id (toStrings $.Values.decommissioned))) }}
{{- printf "The claim data-%s-%s may hold partitions, but node %s would not run. Raise replicas. If you have decommissioned the node, list its id in decommissioned.\n" $name $id $id }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The changes of replicas that remove only decommissioned nodes, as in "4 to 3,5 to 3". scale-guard.yaml reads it. */}}
{{- define "fluxmq.mayShrink" -}}
{{- $changes := list }}
{{- range .Values.decommissioned }}
{{- $next := add $.Values.replicas (len $changes) }}
{{- if has (toString $next) (toStrings $.Values.decommissioned) }}
{{- $changes = append $changes (printf "%d to %d" (add1 $next) (int $.Values.replicas)) }}
{{- end }}
{{- end }}
{{- join "," $changes }}
{{- end }}
