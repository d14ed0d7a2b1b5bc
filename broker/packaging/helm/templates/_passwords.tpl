{{/*
How the first users' passwords reach a new cluster: "format", "files", "arguments", or nothing without SASL.

From 0.4.0, `fluxmq format` reads any password from a file. Only the image's tag can show that version, and a tag
such as 2.1.0 is a team's own numbering.

An older node reads "files" through the variables of Bitnami's image. Those split the admin's password at a semicolon,
refuse a ${...}, and also create users of PLAIN. So "auto" chooses files only if it sees that none of this applies.
*/}}
{{- define "fluxmq.passwordsFrom" -}}
{{- if .Values.sasl.enabled }}
{{- $secret := (lookup "v1" "Secret" .Release.Namespace (include "fluxmq.secretName" .)).data | default dict }}
{{- $admin := get $secret "admin-password" | b64dec }}
{{- $obstacle := "" }}
{{- if or (regexMatch `[;,\s]|\$\{` $admin) (contains "${" (get $secret "node-password" | b64dec)) }}
{{- $obstacle = "a password contains a semicolon, a comma, white space or ${" }}
{{- end }}
{{- range .Values.extraEnv }}
{{- if regexMatch "^KAFKA_(CLIENT_(USERS|PASSWORDS)|INTER_BROKER_(USER|PASSWORD)|.*SASL_ENABLED_MECHANISMS)" (toString .name) }}
{{- $obstacle = print "extraEnv sets " .name }}
{{- end }}
{{- end }}
{{- if regexMatch `(?i)sasl\.enabled\.mechanisms=.*PLAIN` (include "fluxmq.properties" .) }}
{{- $obstacle = "config enables the mechanism PLAIN" }}
{{- end }}
{{- $choice := .Values.sasl.passwordsFrom | default "auto" }}
{{- $version := regexFind `^v?0\.[1-9][0-9]*\.(0|[1-9][0-9]*)` (.Values.image.tag | default .Chart.AppVersion | toString) }}
{{- if and (ne $choice "arguments") (semverCompare ">=0.4.0" ($version | default "0.0.0")) }}format
{{- else if and $obstacle (eq $choice "files") }}
{{- fail (printf "sasl.passwordsFrom cannot be files, because %s. Change that, or set sasl.passwordsFrom=arguments." $obstacle) }}
{{- else if ne $choice "auto" }}{{ $choice }}
{{- else if or $obstacle (and .Values.existingSecret (not $secret)) }}arguments
{{- else }}files
{{- end }}
{{- end }}
{{- end }}
