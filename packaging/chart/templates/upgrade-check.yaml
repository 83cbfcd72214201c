{{- /*
Rejects a harmful upgrade before Helm changes anything. It renders no object.

With podManagementPolicy Parallel, Kubernetes restarts the highest pod even while a lower one is down, and a PodDisruptionBudget does not
apply to rollouts. The check uses the pods' readiness, so it needs no credentials for the nodes.
*/}}
{{- $name := include "zoolog.name" . }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $remaining := int (min .spec.replicas $.Values.replicas) }}
{{- if and (include "zoolog.checksUpgrades" $) (gt $remaining 1) }}
{{- $down := list }}
{{- range until $remaining }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (print $name "-" .) }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list $pod }}{{ if eq .type "Ready" }}{{ $isReady = eq .status "True" }}{{ end }}{{ end }}
{{- if or (not $isReady) (dig "metadata" "deletionTimestamp" "" $pod) }}{{ $down = append $down (print $name "-" .) }}{{ end }}
{{- end }}
{{- with $down }}
{{- fail (printf "these pods are not ready: %s. Restarting another pod could stop the cluster, so nothing was changed. Repair them first. If this upgrade is the repair, add --set upgradeCheck.enabled=false" (join ", " .)) }}
{{- end }}
{{- end }}
{{- /* Kubernetes normalizes quantities, so the annotation has the size as it was written. */}}
{{- $size := toString $.Values.storage.size }}
{{- $installed := dig "metadata" "annotations" "zoolog/storage-size" $size . }}
{{- if ne $size $installed }}
{{- fail (printf "Kubernetes cannot change storage.size from %s to %s. Resize each PersistentVolumeClaim, run `kubectl delete statefulset %s --cascade=orphan`, and repeat the upgrade" $installed $size $name) }}
{{- end }}
{{- end }}
