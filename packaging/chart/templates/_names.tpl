{{- define "zoolog.name" -}}
{{ ternary .Release.Name (printf "%s-zoolog" .Release.Name) (contains "zoolog" .Release.Name) | trunc 46 | trimSuffix "-" }}
{{- end }}

{{/* The DNS suffix of a pod's address. */}}
{{- define "zoolog.domain" -}}
{{ include "zoolog.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "zoolog.labels" -}}
app.kubernetes.io/name: zoolog
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "zoolog.properties" -}}
{{- $voters := list }}
{{- range until (int (min .Values.replicas .Values.voters)) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . (include "zoolog.name" $) . (include "zoolog.domain" $)) }}
{{- end }}
{{- $copies := min .Values.replicas 3 }}
{{- $own := dict
  "log.dirs" "/var/lib/kafka/data/zoolog"
  "clientPort" "2181"
  "admin.serverPort" "8080"
  "listeners" "PLAINTEXT://:9092,CONTROLLER://:9093"
  "controller.listener.names" "CONTROLLER"
  "controller.quorum.voters" (join "," $voters)
  "default.replication.factor" $copies
  "min.insync.replicas" (max 1 (sub $copies 1)) }}
{{- range $key, $value := mergeOverwrite $own .Values.settings }}
{{- /* YAML's large numbers arrive as floats, which would be printed with an exponent. */}}
{{ $key }}={{ kindIs "float64" $value | ternary (toJson $value) (toString $value) }}
{{- end }}
{{- end }}
