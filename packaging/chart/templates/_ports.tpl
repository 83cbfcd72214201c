{{/* The listeners in .listeners, as a JSON list of objects with a name and a port. */}}
{{- define "zoolog.listeners" -}}
{{- $listeners := list }}
{{- range regexFindAll `[^,]+://[^,]*:\d+` (nospace (default "" .listeners)) -1 }}
{{- $listeners = append $listeners (dict "name" (splitList ":" . | first | upper) "port" (splitList ":" . | last)) }}
{{- end }}
{{- toJson $listeners }}
{{- end }}

{{/* The port of the first controller listener in these settings. */}}
{{- define "zoolog.quorumPort" -}}
{{- $name := get . "controller.listener.names" | nospace | upper | splitList "," | first }}
{{- $port := "9093" }}
{{- range include "zoolog.listeners" . | fromJsonArray }}{{ if eq .name $name }}{{ $port = .port }}{{ end }}{{ end }}
{{- $port }}
{{- end }}

{{/* The ports for Kafka clients inside Kubernetes, as a JSON list of strings. */}}
{{- define "zoolog.kafkaPorts" -}}
{{- $settings := include "zoolog.settings" . | fromJson }}
{{- $others := get $settings "controller.listener.names" | nospace | upper | splitList "," }}
{{- if .Values.external.enabled }}{{ $others = append $others "EXTERNAL" }}{{ end }}
{{- $ports := list }}
{{- range include "zoolog.listeners" $settings | fromJsonArray }}
{{- if not (has .name $others) }}{{ $ports = append $ports .port }}{{ end }}
{{- end }}
{{- toJson $ports }}
{{- end }}

{{/* The Kafka port that the hooks use: 9092 if it exists, and otherwise the first. */}}
{{- define "zoolog.hookPort" -}}
{{- $ports := include "zoolog.kafkaPorts" . | fromJsonArray }}
{{- if or (not $ports) (has "9092" $ports) }}9092{{ else }}{{ first $ports }}{{ end }}
{{- end }}

{{/* The client ports that the settings of .root add, except those in .fixed, as a JSON object of names by port. */}}
{{- define "zoolog.clientPorts" -}}
{{- $settings := include "zoolog.settings" .root | fromJson }}
{{- $added := dict }}
{{- range include "zoolog.kafkaPorts" .root | fromJsonArray }}{{ $_ := set $added . (print "kafka-" .) }}{{ end }}
{{- range include "zoolog.listeners" (dict "listeners" (get $settings "schema.registry.listeners")) | fromJsonArray }}
{{- $_ := set $added .port (print "registry-" .port) }}
{{- end }}
{{- with get $settings "secureClientPort" | regexFind `^\d+$` }}{{ $_ := set $added . "zookeeper-tls" }}{{ end }}
{{- range .fixed }}{{ $_ := unset $added (toString .) }}{{ end }}
{{- toJson $added }}
{{- end }}

{{/* The same as the ports of a Service. */}}
{{- define "zoolog.addedPorts" -}}
{{- range $port, $name := include "zoolog.clientPorts" . | fromJson }}
- {name: {{ $name }}, port: {{ $port }}}
{{- end }}
{{- end }}
