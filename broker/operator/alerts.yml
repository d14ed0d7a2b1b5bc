# Prometheus alert rules for the operator's /metrics. The nodes' rules are in broker/packaging/monitoring/alerts.yml.
groups:
  - name: fluxmq-operator
    rules:
      # The range carries the alert over a restart of the operator, and over a step that is tried again.
      - alert: FluxmqClusterStalled
        expr: >-
          max by (cluster_namespace, cluster_name)
          (max_over_time(fluxmq_operator_cluster_condition{condition="Stalled"}[5m])) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The operator cannot bring {{ $labels.cluster_namespace }}/{{ $labels.cluster_name }} to its spec."
          description: Run kubectl get fluxmqcluster in that namespace. The status names the cause.

      - alert: FluxmqOperatorSilent
        expr: absent(fluxmq_operator_cluster_condition)
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: The operator reports no cluster, so it may not be renewing certificates.
          description: Check the operator's pod and its log.
