apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "zoolog.name" . }}
  labels: {{- include "zoolog.allLabels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "zoolog.labels" . | nindent 6 }}
