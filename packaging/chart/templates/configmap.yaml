apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "zoolog.name" . }}
  labels: {{- include "zoolog.allLabels" . | nindent 4 }}
  {{- with include "zoolog.ignoredValues" . }}
  annotations: {zoolog/ignored-values: {{ quote . }}}
  {{- end }}
data:
  zoolog.properties: | {{- include "zoolog.properties" . | trim | nindent 4 }}
