{{/* The values that the chart ignores, separated by commas. A file may contain YAML anchors or values for other charts. */}}
{{- define "zoolog.ignoredValues" -}}
{{- if hasKey .Values "replicaCount" }}{{ fail "replicaCount would be ignored: use replicas" }}{{ end }}
{{- if hasKey .Values "persistence" }}{{ fail "persistence would be ignored: use storage" }}{{ end }}
{{- $ignored := omit .Values
  "global" "enabled" "image" "replicas" "voters" "scaling" "upgradeCheck" "apply" "settings" "advertisedListeners" "secretName" "storage" "spread" "rack"
  "external" "quorumAuthentication" "networkPolicy" "serviceMonitor" "prometheusRule" "logFormat" "resources" "podSecurityContext" "clusterDomain"
  "serviceAccountName" "priorityClassName" "nodeSelector" "nodeAffinity" "tolerations" "commonLabels" "podLabels" "podAnnotations"
  "extraEnv" "extraEnvFrom" "extraVolumes" "extraVolumeMounts" "jobPodAnnotations" | keys }}
{{- range omit .Values.image "repository" "tag" "pullPolicy" "pullSecrets" | keys }}{{ $ignored = append $ignored (print "image." .) }}{{ end }}
{{- range omit .Values.storage "size" "className" | keys }}{{ $ignored = append $ignored (print "storage." .) }}{{ end }}
{{- sortAlpha $ignored | join ", " }}
{{- end }}

{{/* Non-empty if upgrades are checked. `helm upgrade --reuse-values` from an older chart has no value upgradeCheck. */}}
{{- define "zoolog.checksUpgrades" -}}
{{- if dig "enabled" true (.Values.upgradeCheck | default dict) }}true{{ end }}
{{- end }}
