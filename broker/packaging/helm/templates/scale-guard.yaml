{{- /* The API server enforces this, so it also binds kubectl, autoscalers and the tools that use `helm template`. */}}
{{- if (.Values.scaleGuard).enabled }}
{{- $name := include "fluxmq.name" . }}
{{- $policy := printf "%s.%s.scale-guard" $name .Release.Namespace -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
  labels: {{ include "fluxmq.selector" . | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    resourceRules:
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [statefulsets, statefulsets/scale]
      resourceNames: [{{ quote $name }}]
  validations:
  # The object of `kubectl scale` has no annotations, and leaves a count of 0 out.
  - expression: >-
      oldObject.spec.?replicas.orValue(0) <= object.spec.?replicas.orValue(0) ||
      (string(oldObject.spec.replicas) + ' to ' + string(object.spec.?replicas.orValue(0))) in
      object.metadata.?annotations[?'fluxmq/may-shrink'].orValue('').split(',')
    message: >-
      Lowering replicas would remove nodes with their partitions. Decommission the nodes first, and then set the chart's
      values replicas and decommissioned.
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
  labels: {{ include "fluxmq.selector" . | nindent 4 }}
spec:
  policyName: {{ $policy }}
  validationActions: [Deny]
{{- end }}
