{{- define "zoolog.name" -}}
{{ ternary .Release.Name (printf "%s-zoolog" .Release.Name) (contains "zoolog" .Release.Name) | trunc 46 | trimSuffix "-" }}
{{- end }}

{{/* The DNS suffix of a pod's address. */}}
{{- define "zoolog.domain" -}}
{{ include "zoolog.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The selector labels. Kubernetes rejects an upgrade that changes them. */}}
{{- define "zoolog.labels" -}}
app.kubernetes.io/name: zoolog
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "zoolog.allLabels" -}}
{{ merge (include "zoolog.labels" . | fromYaml) .Values.commonLabels | toYaml }}
{{- end }}
