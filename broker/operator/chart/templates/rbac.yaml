{{- $name := include "fluxmq-operator.name" . }}
{{- $subjects := list (dict "kind" "ServiceAccount" "name" $name "namespace" .Release.Namespace) -}}
apiVersion: v1
kind: ServiceAccount
{{ include "fluxmq-operator.metadata" (list . $name .Release.Namespace) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "fluxmq-operator.metadata" (list . (print $name "-lease") .Release.Namespace) }}
rules:
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
- {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [{{ $name }}], verbs: [get, update]}
- {apiGroups: [""], resources: [events], verbs: [create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "fluxmq-operator.metadata" (list . (print $name "-lease") .Release.Namespace) }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-lease}
subjects: {{ toJson $subjects }}

{{- range $namespace := .Values.watchNamespaces | default (list "") }}
{{- $kind := ternary "ClusterRole" "Role" (empty $namespace) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
{{ include "fluxmq-operator.metadata" (list $ $name $namespace) }}
rules:
- {apiGroups: [fluxmq.io], resources: [fluxmqclusters], verbs: [get, list, watch]}
- {apiGroups: [fluxmq.io], resources: [fluxmqtopics, fluxmqusers], verbs: [get, list, watch, patch]}
- apiGroups: [fluxmq.io]
  resources: [fluxmqclusters/status, fluxmqtopics/status, fluxmqusers/status]
  verbs: [update]
# Some distributions demand this right for an owner reference.
- {apiGroups: [fluxmq.io], resources: [fluxmqclusters/finalizers, fluxmqusers/finalizers], verbs: [update]}
- {apiGroups: [""], resources: [pods], verbs: [get, list, watch, delete]}
- {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, patch, delete]}
- {apiGroups: [""], resources: [secrets], verbs: [get, list, watch, create, update, patch, delete]}
- {apiGroups: [""], resources: [services, configmaps], verbs: [get, list, watch, create, patch, delete]}
- {apiGroups: [apps], resources: [statefulsets], verbs: [get, list, watch, create, patch, delete]}
- {apiGroups: [batch], resources: [jobs], verbs: [get, list, watch, create, patch, delete]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [get, list, watch, create, patch, delete]}
- {apiGroups: [monitoring.coreos.com], resources: [podmonitors], verbs: [get, create, patch, delete]}
- {apiGroups: [events.k8s.io], resources: [events], verbs: [create, patch]}
{{- if include "fluxmq-operator.grantsNewRights" (list $ $namespace) }}
# The operator creates pods only in dry runs, to see whether they would be admitted.
- {apiGroups: [""], resources: [pods, persistentvolumeclaims], verbs: [create]}
- {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [get, create, patch, delete]}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
{{ include "fluxmq-operator.metadata" (list $ $name $namespace) }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ $name }}}
subjects: {{ toJson $subjects }}
{{- end }}

{{- /* A Role is deleted with its namespace. With these rights, the operator can remove its finalizers afterwards. */}}
{{- if and .Values.watchNamespaces .Values.clusterWideCleanup }}
{{- $cleanup := printf "%s.%s.cleanup" $name .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
{{ include "fluxmq-operator.metadata" (list . $cleanup "") }}
rules:
- {apiGroups: [fluxmq.io], resources: [fluxmqclusters], verbs: [get]}
- {apiGroups: [fluxmq.io], resources: [fluxmqtopics, fluxmqusers], verbs: [list, watch, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
{{ include "fluxmq-operator.metadata" (list . $cleanup "") }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $cleanup }}}
subjects: {{ toJson $subjects }}
{{- end }}
