{{/* The Secret with the password of the nodes. */}}
{{- define "zoolog.quorumSecret" -}}
{{ (.Values.quorumAuthentication).secretName | default (print (include "zoolog.name" .) "-quorum") }}
{{- end }}

{{/* Non-empty if these settings have the listener CONTROLLER without security, so that the chart adds SASL to it. */}}
{{- define "zoolog.securesQuorum" -}}
{{- $names := get . "controller.listener.names" | nospace | upper | splitList "," }}
{{- $protocol := get . "listener.security.protocol.map" | nospace | upper | regexFind `(^|,)CONTROLLER:[A-Z_]+` }}
{{- if and (has "CONTROLLER" $names) (or (not $protocol) (hasSuffix ":PLAINTEXT" $protocol)) }}true{{ end }}
{{- end }}

{{/*
How far the nodes have switched to SASL: accept, send or require. Pods with adjacent stages can talk to each other, and `accept`
also to pods without SASL. So an upgrade advances by one stage, and only if the previous rollout is complete.
*/}}
{{- define "zoolog.quorumStage" -}}
{{- $stage := "require" }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "zoolog.name" .) }}
{{- $stage = dig "spec" "template" "metadata" "annotations" "zoolog/quorum-authentication" "" . }}
{{- $isRolledOut := and (eq (dig "status" "observedGeneration" 0 . | int) (dig "metadata" "generation" 0 . | int))
  (eq (dig "status" "updatedReplicas" 0 . | int) (dig "spec" "replicas" 0 . | int)) }}
{{- if not $stage }}{{ $stage = "accept" }}
{{- else if $isRolledOut }}{{ $stage = eq $stage "accept" | ternary "send" "require" }}
{{- end }}
{{- end }}
{{- (.Values.quorumAuthentication).stage | default $stage }}
{{- end }}

{{/* The part of the container's command that writes the account of the nodes, which a ConfigMap must not contain. */}}
{{- define "zoolog.quorumAccount" -}}
{{- $mechanism := get (include "zoolog.settings" . | fromJson) "sasl.mechanism.controller.protocol" }}
{{- $module := eq $mechanism "PLAIN" | ternary "plain.PlainLoginModule" "scram.ScramLoginModule" }}
{{- $stage := include "zoolog.quorumStage" . -}}
case $QUORUM_PASSWORD in "" | *[!A-Za-z0-9+/=_-]*) echo "the quorum's password must consist of letters, digits and +/=_-" >&2; exit 1 ;; esac
printf '%s username="%s" password="%s" user_%s="%s" %s;\n' \
  "listener.name.controller.{{ lower $mechanism }}.sasl.jaas.config=org.apache.kafka.common.security.{{ $module }} required" \
  zoolog-node "$QUORUM_PASSWORD" zoolog-node "$QUORUM_PASSWORD" \
  "learnerRequireSasl={{ ne $stage "accept" }} serverRequireSasl={{ eq $stage "require" }}" >> /tmp/own.properties
{{- end }}
