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
  {{- if include "zoolog.applies" . }}
  cluster.yaml: {{ toJson .Values.apply.file }}
  {{- range $name, $text := .Values.apply.files }}
  {{- if has $name (list "cluster.yaml" "zoolog.properties") }}{{ fail (print "apply.files cannot have the name " $name) }}{{ end }}
  {{ quote $name }}: {{ toJson $text }}
  {{- end }}
  {{- end }}
