{{- $securesQuorum := include "zoolog.securesQuorum" (include "zoolog.givenSettings" . | fromJson) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "zoolog.name" . }}
  labels: {{- include "zoolog.allLabels" . | nindent 4 }}
  annotations: {zoolog/storage-size: {{ quote .Values.storage.size }}}
spec:
  serviceName: {{ include "zoolog.name" . }}-nodes
  replicas: {{ .Values.replicas }}
  # A new cluster needs all its voters at once.
  podManagementPolicy: Parallel
  # Time for clients to reconnect. The readiness probe waits for the ISR.
  minReadySeconds: 20
  selector:
    matchLabels: {{- include "zoolog.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "zoolog.allLabels" . | fromYaml) .Values.podLabels | toJson }}
      annotations:
        checksum/properties: {{ include "zoolog.properties" . | sha256sum | quote }}
        {{- if $securesQuorum }}
        zoolog/quorum-authentication: {{ include "zoolog.quorumStage" . }}
        {{- end }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      {{- /* With fewer than three voters, a voter can never stop safely. */}}
      {{- $wait := ge (min .Values.replicas .Values.voters) 3 | ternary (int .Values.scaling.safeToStopSeconds) 0 }}
      # A clean stop takes 30 s at most.
      terminationGracePeriodSeconds: {{ add 40 $wait }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- $selector := dict "matchLabels" (include "zoolog.labels" . | fromYaml) }}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{ toJson . }}
        {{- end }}
        podAntiAffinity:
          {{- if eq .Values.spread.hosts "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $term }}}]
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector: {{ toJson $selector }}
      securityContext: {{ toJson .Values.podSecurityContext }}
      containers:
        - name: zoolog
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - sh
            - -c
            - |
              {{- include "zoolog.start" . | nindent 14 }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: HOST
              value: $(POD_NAME).{{ include "zoolog.domain" . }}
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- if $securesQuorum }}
            - name: QUORUM_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "zoolog.quorumSecret" . | quote }}, key: password}}
            {{- end }}
            - {name: ZOOLOG_LOG_FORMAT, value: {{ .Values.logFormat }}}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          envFrom: {{ toJson .Values.extraEnvFrom }}
          ports:
            - {name: zookeeper, containerPort: 2181}
            - {name: kafka, containerPort: 9092}
            - {name: nodes, containerPort: 9093}
            - {name: http, containerPort: 8080}
            {{- if .Values.external.enabled }}
            - {name: external, containerPort: 9094}
            {{- end }}
          {{- $scheme := include "zoolog.scheme" . }}
          # After a crash, the node recovers its partitions before it responds.
          startupProbe: {httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}, periodSeconds: 2, failureThreshold: 1800}
          livenessProbe: {httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe:
            httpGet: {path: /readyz/isr, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            # Older versions of Kubernetes ignore minReadySeconds with Parallel. A small cluster cannot spare the pod for so long.
            initialDelaySeconds: {{ ge (min .Values.replicas .Values.voters) 3 | ternary 20 0 }}
          {{- if $wait }}
          lifecycle:
            preStop:
              exec:
                command: {{ concat (list "timeout" (toString $wait) "sh" "-c" (include "zoolog.preStop" .) "sh") .Values.scaling.cliArgs | toJson }}
          {{- end }}
          resources: {{ .Values.resources | default (dict "requests" (dict "cpu" "250m" "memory" "512Mi")) | toJson }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: properties, mountPath: /etc/zoolog/chart}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.secretName }}
            - {name: secrets, mountPath: /etc/zoolog/secrets, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: properties
          configMap: {name: {{ include "zoolog.name" . }}}
        - name: tmp
          emptyDir: {}
        {{- if .Values.secretName }}
        - name: secrets
          secret: {secretName: {{ .Values.secretName | quote }}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}
