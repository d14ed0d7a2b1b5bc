apiVersion: v1
kind: Service
metadata:
  name: {{ include "fluxmq.name" . }}
  {{- include "fluxmq.metadata" . | nindent 2 }}
spec:
  selector: {{ include "fluxmq.selector" . | nindent 4 }}
  ports:
  - {name: internal, port: 9092, targetPort: internal}
  {{- if (.Values.schemaRegistry).enabled }}
  - {name: registry, port: 8081, targetPort: registry}
  {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "fluxmq.name" . }}-nodes
  {{- include "fluxmq.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # The nodes must reach each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: {{ include "fluxmq.selector" . | nindent 4 }}
  ports:
  - {name: internal, port: 9092, targetPort: internal}
  - {name: controller, port: 9093, targetPort: controller}
  - {name: http, port: 9644, targetPort: http}
  - {name: reserved, port: 9091, targetPort: reserved}
