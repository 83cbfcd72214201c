{{- $name := include "zoolog.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 }}
{{- $previous := int (max $installed .Values.scaling.previousReplicas) }}
{{- $jobs := dict }}
{{- /* Scaling to 0 suspends the cluster and keeps its data. */}}
{{- if and .Values.scaling.drain (gt $replicas 0) (gt $previous $replicas) }}
{{- $jobs = dict "drain" "pre-upgrade" "remove" "post-upgrade" }}
{{- end }}
{{- /* Hooks run in the order of their names, so the check precedes the drain. */}}
{{- if and (include "zoolog.checksUpgrades" $) (.Values.upgradeCheck).job (gt $replicas 0) }}
{{- $_ := set $jobs "check" "pre-upgrade" }}
{{- end }}
{{- /* The pods do not restart for a new file. */}}
{{- if and (include "zoolog.applies" $) (gt $replicas 0) }}
{{- $_ := set $jobs "apply" "post-upgrade" }}
{{- end }}
{{- $volumes := .Values.extraVolumes | default list }}
{{- $mounts := list }}
{{- with .Values.secretName }}
{{- $volumes = prepend $volumes (dict "name" "secrets" "secret" (dict "secretName" .)) }}
{{- $mounts = list (dict "name" "secrets" "mountPath" "/etc/zoolog/secrets" "readOnly" true) }}
{{- end }}
{{- /* A mount can also name a volume that only the nodes have, such as `data`. */}}
{{- range $mount := .Values.extraVolumeMounts }}
{{- range $volumes }}{{ if eq .name $mount.name }}{{ $mounts = append $mounts $mount }}{{ end }}{{ end }}
{{- end }}
{{- if hasKey $jobs "apply" }}
{{- $volumes = append $volumes (dict "name" "properties" "configMap" (dict "name" $name)) }}
{{- $mounts = append $mounts (dict "name" "properties" "mountPath" "/etc/zoolog/chart" "readOnly" true) }}
{{- end }}
{{- range $job, $hook := $jobs }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $job }}
  labels: {{- include "zoolog.allLabels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # A retry would repeat a drain that an operator has ended with `zoolog node resume`.
  backoffLimit: 0
  {{- if eq $job "remove" }}
  activeDeadlineSeconds: {{ add 600 $.Values.scaling.safeToStopSeconds }}
  {{- end }}
  template:
    metadata:
      labels: {{ merge (include "zoolog.jobLabels" $ | fromYaml) $.Values.commonLabels | toJson }}
      {{- with mergeOverwrite (dict) ($.Values.podAnnotations | default dict) ($.Values.jobPodAnnotations | default dict) }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      imagePullSecrets: {{ toJson $.Values.image.pullSecrets }}
      nodeSelector: {{ toJson $.Values.nodeSelector }}
      tolerations: {{ toJson $.Values.tolerations }}
      {{- with $.Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      securityContext: {{ toJson $.Values.podSecurityContext }}
      containers:
        - name: {{ $job }}
          image: "{{ $.Values.image.repository }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}"
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: {{ concat (list "sh" "-c" (include (print "zoolog.job." $job) $) "sh") $.Values.scaling.cliArgs | toJson }}
          env:
            {{- /* The last definition of a variable wins. */}}
            {{- range $.Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
            - {name: ZOOLOG_KAFKA, value: "{{ $name }}:{{ include "zoolog.hookPort" $ }}"}
            {{- if eq $job "apply" }}
            - {name: ZOOLOG_ZK, value: "{{ $name }}:{{ include "zoolog.zooKeeperPort" $ }}"}
            {{- end }}
            - {name: NODE_IDS, value: {{ untilStep $replicas $previous 1 | join " " | quote }}}
          envFrom: {{ toJson $.Values.extraEnvFrom }}
          resources: {requests: {cpu: 10m, memory: 32Mi}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts: {{ toJson $mounts }}
      volumes: {{ toJson $volumes }}
{{- end }}
