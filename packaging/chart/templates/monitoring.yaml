{{- $name := include "zoolog.name" . }}
{{- $labels := include "zoolog.allLabels" . | fromYaml }}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ merge (dict) $labels .Values.serviceMonitor.labels | toJson }}
spec:
  # Selects only the headless Service, so that each pod is scraped once.
  selector:
    matchLabels: {{- include "zoolog.labels" . | nindent 6 }}
      zoolog/service: nodes
  endpoints:
    - {{ merge (dict) .Values.serviceMonitor.endpoint (dict "port" "http" "path" "/metrics" "scheme" (include "zoolog.scheme" . | lower)) | toJson }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
{{- if not .Values.serviceMonitor.enabled }}{{ fail "prometheusRule.enabled needs serviceMonitor.enabled" }}{{ end }}
{{- $selector := printf `job="%s-nodes",namespace="%s"` $name .Release.Namespace }}
{{- $file := regexReplaceAllLiteral `job="[a-z-]+"` (.Files.Get "alerts.yml") $selector | fromYaml }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ merge (dict) $labels .Values.prometheusRule.labels | toJson }}
spec:
  groups:
    - name: {{ $name }}
      rules:
        {{- range (first $file.groups).rules }}
        {{- if not (has .alert $.Values.prometheusRule.disabled) }}
        {{- $_ := merge .labels (dict "namespace" $.Release.Namespace "job" (print $name "-nodes")) }}
        - {{ toYaml . | indent 10 | trim }}
        {{- end }}
        {{- end }}
{{- end }}
