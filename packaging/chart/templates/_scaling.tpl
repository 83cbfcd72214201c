{{/* The labels of the jobs. They must not match the selector of the Services. */}}
{{- define "zoolog.jobLabels" -}}
app.kubernetes.io/name: zoolog-scaling
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The preStop script. Kubernetes stops the pod when it ends, whatever its exit code. BusyBox's wget ignores no_proxy. */}}
{{- define "zoolog.preStop" -}}
{{- if eq (include "zoolog.scheme" .) "HTTPS" -}}
ZOOLOG_KAFKA=$HOST:{{ include "zoolog.hookPort" . }} exec zoolog node safe-to-stop "${POD_NAME##*-}" --wait "$@"
{{- else -}}
until wget -Y off -q -O /dev/null http://127.0.0.1:8080/safe-to-stop; do sleep 1; done
{{- end }}
{{- end }}

{{/* All nodes are marked first, so that no replica moves to one that also leaves. Exit code 3: already removed. */}}
{{- define "zoolog.job.drain" -}}
for wait in "" --wait; do
  for id in $NODE_IDS; do
    zoolog node drain "$id" $wait "$@" || [ $? = 3 ] || exit 1
  done
done
{{- end }}

{{/* A node can be unregistered only after its pod has stopped. */}}
{{- define "zoolog.job.remove" -}}
for id in $NODE_IDS; do
  until zoolog node remove "$id" --yes "$@"; [ $? = 3 ]; do sleep 1; done
done
{{- end }}

{{- define "zoolog.job.check" -}}
exec zoolog status --wait 30 "$@"
{{- end }}
