{{/* One property value. YAML's large numbers arrive as floats, which toString would print with an exponent. */}}
{{- define "zoolog.value" -}}
{{- if kindIs "slice" . }}
{{- range $index, $item := . }}{{ if $index }},{{ end }}{{ include "zoolog.value" $item }}{{ end }}
{{- else if kindIs "string" . }}
{{- regexReplaceAll `\\\n\s*` (trim .) "" | replace "\n" `\n` }}
{{- else }}
{{- toJson . }}
{{- end }}
{{- end }}

{{/* Copies .from to .into and joins nested keys with dots. Nested keys take precedence, because --set creates them. */}}
{{- define "zoolog.flatten" -}}
{{- range $key, $value := .from }}
{{- if kindIs "invalid" $value }}
{{- $_ := unset $.into (print $.prefix $key) }}
{{- else if not (kindIs "map" $value) }}
{{- $_ := set $.into (print $.prefix $key) (include "zoolog.value" $value) }}
{{- end }}
{{- end }}
{{- range $key, $value := .from }}
{{- if kindIs "map" $value }}
{{- include "zoolog.flatten" (dict "from" $value "into" $.into "prefix" (print $.prefix $key ".")) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The chart's defaults and the user's settings, as a JSON object of strings. */}}
{{- define "zoolog.givenSettings" -}}
{{- $settings := dict
  "log.dirs" "/var/lib/kafka/data/zoolog"
  "clientPort" "2181"
  "admin.serverPort" "8080"
  "listeners" "PLAINTEXT://:9092,CONTROLLER://:9093"
  "controller.listener.names" "CONTROLLER"
  "controller.quorum.voters" "generated" }}
{{- include "zoolog.flatten" (dict "from" .Values.settings "into" $settings "prefix" "") }}
{{- toJson $settings }}
{{- end }}

{{/* The settings that all pods share, as a JSON object of strings. */}}
{{- define "zoolog.settings" -}}
{{- $name := include "zoolog.name" . }}
{{- $settings := include "zoolog.givenSettings" . | fromJson }}
{{- $protocols := get $settings "listener.security.protocol.map" | default "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL" }}
{{- if include "zoolog.securesQuorum" $settings }}
{{- $others := without (nospace $protocols | upper | splitList ",") "CONTROLLER:PLAINTEXT" }}
{{- $protocols = prepend $others "CONTROLLER:SASL_PLAINTEXT" | join "," }}
{{- $mechanism := get $settings "sasl.mechanism.controller.protocol" | default "SCRAM-SHA-256" }}
{{- $_ := set $settings "listener.security.protocol.map" $protocols }}
{{- $_ := set $settings "sasl.mechanism.controller.protocol" $mechanism }}
{{- $_ := set $settings "listener.name.controller.sasl.enabled.mechanisms" $mechanism }}
{{- end }}
{{- if eq (get $settings "controller.quorum.voters") "generated" }}
{{- $voters := list }}
{{- range until (int (min .Values.replicas .Values.voters)) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:%s" . $name . (include "zoolog.domain" $) (include "zoolog.quorumPort" $settings)) }}
{{- end }}
{{- $_ := set $settings "controller.quorum.voters" (join "," $voters) }}
{{- end }}
{{- $service := print $name "." .Release.Namespace }}
{{- $hosts := list $name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) }}
{{- $_ := set $settings "admin.console.hosts" (concat $hosts (get $settings "admin.console.hosts" | nospace | splitList ",") | compact | uniq | join ",") }}
{{- if .Values.external.enabled }}
{{- if hasKey $settings "advertised.listeners" }}
{{- fail "external.enabled needs a different address for each pod: use advertisedListeners instead of settings.advertised.listeners" }}
{{- end }}
{{- $protocol := required "set external.protocol, for example to SASL_SSL" .Values.external.protocol }}
{{- $_ := set $settings "listener.security.protocol.map" (print $protocols ",EXTERNAL:" $protocol) }}
{{- $_ := set $settings "listeners" (print $settings.listeners ",EXTERNAL://:9094") }}
{{- end }}
{{- if and (hasKey $settings "broker.rack") (or .Values.rack.fromZone .Values.rack.names) }}
{{- fail "settings.broker.rack would override rack.fromZone and rack.names: remove one of them" }}
{{- end }}
{{- toJson $settings }}
{{- end }}

{{- define "zoolog.properties" -}}
{{- range $key, $value := include "zoolog.settings" . | fromJson }}
{{ $key }}={{ $value }}
{{- end }}
{{- end }}

{{/* HTTP or HTTPS: the scheme for probes and scrapes of the admin port. */}}
{{- define "zoolog.scheme" -}}
{{- $enabled := dict }}
{{- range $key, $value := include "zoolog.settings" . | fromJson }}
{{- $_ := set $enabled (trimPrefix "zookeeper." $key) (eq (lower $value) "true") }}
{{- end }}
{{- if and (get $enabled "admin.forceHttps") (get $enabled "admin.needClientAuth") }}
{{- fail "probes cannot present a certificate: remove admin.needClientAuth, or use admin.portUnification instead of admin.forceHttps" }}
{{- end }}
{{- if get $enabled "admin.forceHttps" }}HTTPS{{ else }}HTTP{{ end }}
{{- end }}

{{/* The container's command. It writes the settings that differ between pods and starts the node. */}}
{{- define "zoolog.start" -}}
{{- $external := .Values.external }}
{{- $advertised := .Values.advertisedListeners -}}
NODE_ID=${POD_NAME##*-}
echo "node.id=$NODE_ID" > /tmp/own.properties
{{- if include "zoolog.securesQuorum" (include "zoolog.givenSettings" . | fromJson) }}
{{ include "zoolog.quorumAccount" . }}
{{- end }}
{{- if $external.enabled }}
{{- $isNodePort := eq $external.type "NodePort" }}
{{- if $external.hosts }}
{{- if lt (len $external.hosts) (int .Values.replicas) }}{{ fail "external.hosts needs one entry for each pod" }}{{ end }}
set --{{ range $external.hosts }} {{ squote . }}{{ end }}; shift "$NODE_ID"; EXTERNAL_HOST=$1
{{- else if $external.domain }}
EXTERNAL_HOST=$POD_NAME.{{ $external.domain }}
{{- else if $isNodePort }}
EXTERNAL_HOST=$HOST_IP
{{- else }}
{{- fail "set external.domain or external.hosts to the addresses of the brokers' Services" }}
{{- end }}
case $EXTERNAL_HOST in *:*) EXTERNAL_HOST="[$EXTERNAL_HOST]" ;; esac
{{- $port := ternary (printf "$((%d + NODE_ID))" (int $external.firstNodePort)) (toString (int $external.port)) $isNodePort }}
{{- $advertised = print $advertised ",EXTERNAL://$EXTERNAL_HOST:" $port }}
{{- end }}
echo "advertised.listeners={{ $advertised }}" >> /tmp/own.properties
{{- if .Values.rack.names }}
{{- if lt (len .Values.rack.names) (int .Values.replicas) }}{{ fail "rack.names needs one entry for each pod" }}{{ end }}
set --{{ range .Values.rack.names }} {{ squote . }}{{ end }}; shift "$NODE_ID"
echo "broker.rack=$1" >> /tmp/own.properties
{{- else if .Values.rack.fromZone }}
echo "broker.rack=${ZONE:?the pod has no topology.kubernetes.io/zone label; before Kubernetes 1.35, use rack.names}" >> /tmp/own.properties
{{- end }}
set -- /tmp/own.properties /etc/zoolog/chart/zoolog.properties
[ -e /etc/zoolog/secrets/zoolog.properties ] && set -- "$@" /etc/zoolog/secrets/zoolog.properties
{{- if include "zoolog.applies" . }}
{{ include "zoolog.applyFlags" . }}
{{- end }}
exec zoolog serve "$@"
{{- end }}
