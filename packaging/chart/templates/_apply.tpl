{{/* Non-empty if there is a file to apply. `helm upgrade --reuse-values` from an older chart has no value apply. */}}
{{- define "zoolog.applies" -}}
{{- if (.Values.apply).file }}true{{ end }}
{{- end }}

{{/* The port of ZooKeeper clients. Clients that use TLS need it on that port too. */}}
{{- define "zoolog.zooKeeperPort" -}}
{{- $settings := include "zoolog.settings" . | fromJson }}
{{- get $settings "secureClientPort" | default (get $settings "clientPort") | default "2181" }}
{{- end }}

{{/* The part of a pod's command that adds the flags for the file. A certificate names the pod, not localhost. */}}
{{- define "zoolog.applyFlags" -}}
export ZOOLOG_KAFKA="${ZOOLOG_KAFKA:-$HOST:{{ include "zoolog.hookPort" . }}}" ZOOLOG_ZK="${ZOOLOG_ZK:-$HOST:{{ include "zoolog.zooKeeperPort" . }}}"
set -- "$@" --apply /etc/zoolog/chart/cluster.yaml
{{- if .Values.apply.sampleRecords }} --sample-records{{ end }}
{{- range .Values.scaling.cliArgs }} '--apply-arg={{ toString . | replace "'" `'\''` }}'{{ end }}
{{- end }}

{{/* A pod that restarts during the upgrade may be applying the file too, or may interrupt the command. */}}
{{- define "zoolog.job.apply" -}}
for pause in 0 2 5 10; do
  sleep "$pause"
  zoolog apply /etc/zoolog/chart/cluster.yaml{{ if .Values.apply.sampleRecords }} --sample-records{{ end }} "$@" && exit
done
{{- end }}
