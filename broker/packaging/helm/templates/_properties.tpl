{{/* The keys that the chart depends on. They do not change with `replicas`, so scaling restarts no pod. */}}
{{- define "fluxmq.ownProperties" -}}
{{- $protocol := include "fluxmq.protocol" . }}
{{- $voters := list }}
{{- range $id := until (int .Values.voters) }}
{{- $host := printf "%s-%d.%s" (include "fluxmq.name" $) $id (include "fluxmq.domain" $) }}
{{- $voters = append $voters (printf "%d@%s:9093" $id $host) }}
{{- end -}}
process.roles=broker,controller
controller.quorum.voters={{ join "," $voters }}
controller.listener.names=CONTROLLER
inter.broker.listener.name=INTERNAL
listeners=INTERNAL://:9092,CONTROLLER://:9093{{ if .Values.external.enabled }},EXTERNAL://:9094{{ end }}
listener.security.protocol.map=INTERNAL:{{ $protocol }},CONTROLLER:{{ trimPrefix "SASL_" $protocol }}
{{- if .Values.external.enabled }},EXTERNAL:{{ $protocol }}{{ end }}
metrics.listener=:9644
{{- if (.Values.schemaRegistry).enabled }}
schema.registry.listener=:8081
schema.registry.security.protocol={{ $protocol }}
{{- end }}
log.dirs=/var/lib/fluxmq/data
config.providers=dir,env
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
cluster.secret=${dir:/etc/fluxmq/secrets:cluster-secret}
{{- if .Values.tls.enabled }}
ssl.certificate.location=/etc/fluxmq/tls/tls.crt
ssl.key.location=/etc/fluxmq/tls/tls.key
ssl.truststore.type=PEM
ssl.truststore.location=/etc/fluxmq/tls/ca.crt
{{- end }}
{{- if (.Values.tieredStorage).enabled }}
{{- $tier := .Values.tieredStorage }}
remote.log.storage.system.enable=true
{{- range $key, $value := set (pick $tier "endpoint" "bucket" "region" "prefix" "credentials") "path.style" $tier.pathStyle }}
{{- if $value }}
remote.log.storage.s3.{{ $key }}={{ $value }}
{{- end }}
{{- end }}
{{- if $tier.existingSecret }}
remote.log.storage.s3.access.key.id=${dir:/etc/fluxmq/bucket:access-key-id}
remote.log.storage.s3.secret.access.key=${dir:/etc/fluxmq/bucket:secret-access-key}
{{- end }}
{{- end }}
{{- if .Values.sasl.enabled }}
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512
listener.name.internal.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule \
    required username="node" password="${dir:/etc/fluxmq/secrets:node-password}";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users={{ concat (list "User:node" "User:admin") .Values.sasl.superUsers | join ";" | replace `\` `\\` }}
{{- end }}
{{- end }}

{{/* Copies .from into the dict .into. `--set config.num.partitions=6` makes nested maps, whose keys are joined. */}}
{{- define "fluxmq.flatten" -}}
{{- range $key, $value := .from }}
{{- $name := print $.prefix $key }}
{{- if kindIs "map" $value }}
{{- include "fluxmq.flatten" (dict "from" $value "into" $.into "prefix" (print $name ".")) }}
{{- else if kindIs "slice" $value }}{{ $_ := set $.into $name (join "," $value) }}
{{- else if kindIs "string" $value }}{{ $_ := set $.into $name $value }}
{{- else if not (kindIs "invalid" $value) }}{{ $_ := set $.into $name (toJson $value) }}{{/* never as 1e+09 */}}
{{- end }}
{{- end }}
{{- end }}

{{- define "fluxmq.properties" -}}
{{- $own := include "fluxmq.ownProperties" . }}
{{- $reserved := list "node.id" "broker.id" "advertised.listeners" "log.dir" "metadata.log.dir" "metrics.security.protocol"
    "controller.quorum.bootstrap.servers" "security.inter.broker.protocol" }}
{{- $config := ternary (dict "sasl.enabled.mechanisms" "SCRAM-SHA-512") (dict) .Values.sasl.enabled }}
{{- $_ := set $config "inter.broker.reserved.port" "9091" }}
{{- /* A node counts only the voters and the brokers that have registered, so an early topic would get one replica. */}}
{{- if and (eq (int .Values.voters) 1) (gt (int .Values.replicas) 1) }}
{{- $_ := set $config "default.replication.factor" (min 3 .Values.replicas | toString) }}
{{- end }}
{{- include "fluxmq.flatten" (dict "from" .Values.config "into" $config "prefix" "") }}
{{- $own }}
{{- range $key, $value := $config }}
{{- if or (has $key $reserved) (contains (printf "\n%s=" $key) (print "\n" $own)) }}
{{- fail (printf "config: %s cannot be set, because the chart depends on it. Remove the key." $key) }}
{{- end }}
{{- if or (not (regexMatch "^[A-Za-z0-9._-]+$" $key)) (regexMatch "[\r\n]" $value) }}
{{- fail (printf "config: %q must be a key of server.properties with a value of one line." $key) }}
{{- end }}
{{ $key }}={{ replace `\` `\\` $value }}
{{- end }}
{{- end }}

{{/* The --command-config for commands that run in a pod. It takes the root context and the password. */}}
{{- define "fluxmq.adminProperties" -}}
{{- $root := first . -}}
security.protocol={{ include "fluxmq.protocol" $root }}
{{- if $root.Values.tls.enabled }}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/fluxmq/tls/ca.crt
{{- end }}
{{- if $root.Values.sasl.enabled }}
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="{{ last . }}";
{{- end }}
{{ end }}
