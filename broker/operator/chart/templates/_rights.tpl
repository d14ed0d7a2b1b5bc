{{/*
It takes the root context and a served namespace, which is empty for all of them.

Invariant: the account that has installed chart 0.3.0 can upgrade it. An account can grant only the rights that it has,
so an installed role gains none unless the values say so.
*/}}
{{- define "fluxmq-operator.grantsNewRights" -}}
{{- $choice := (first .).Values.newRights | default "auto" }}
{{- if eq $choice "auto" }}
{{- $kind := ternary "ClusterRole" "Role" (empty (last .)) }}
{{- $role := lookup "rbac.authorization.k8s.io/v1" $kind (last .) (include "fluxmq-operator.name" (first .)) }}
{{- if or (not $role) (contains "networkpolicies" (toJson $role.rules)) }}yes{{ end }}
{{- else if eq $choice "always" }}yes
{{- end }}
{{- end }}
