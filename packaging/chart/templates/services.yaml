# For clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "zoolog.name" . }}
  labels: {{- include "zoolog.allLabels" . | nindent 4 }}
spec:
  selector: {{- include "zoolog.labels" . | nindent 4 }}
  ports:
    - {name: zookeeper, port: 2181}
    - {name: kafka, port: 9092}
    - {name: http, port: 8080}
    {{- include "zoolog.addedPorts" (dict "root" . "fixed" (list 2181 9092 8080)) | indent 4 }}
---
# Publishes each pod's DNS name before it is ready, because readiness requires a quorum.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "zoolog.name" . }}-nodes
  labels: {{- include "zoolog.allLabels" . | nindent 4 }}
    zoolog/service: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "zoolog.labels" . | nindent 4 }}
  ports:
    - {name: zookeeper, port: 2181}
    - {name: kafka, port: 9092}
    - {name: nodes, port: 9093}
    - {name: http, port: 8080}
    {{- include "zoolog.addedPorts" (dict "root" . "fixed" (list 2181 9092 9093 8080)) | indent 4 }}
