apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "zoolog.name" . }}
  labels: {{- include "zoolog.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "zoolog.name" . }}-nodes
  replicas: {{ .Values.replicas }}
  # A new cluster needs all its voters at once.
  podManagementPolicy: Parallel
  # Time for a node's partitions to catch up before the next one restarts.
  minReadySeconds: 20
  selector:
    matchLabels: {{- include "zoolog.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "zoolog.labels" . | nindent 8 }}
      annotations:
        checksum/properties: {{ include "zoolog.properties" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      # A clean stop takes 30 s at most.
      terminationGracePeriodSeconds: 40
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "zoolog.labels" . | nindent 20 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: zoolog
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - sh
            - -c
            - |
              echo "node.id=${POD_NAME##*-}" > /tmp/own.properties
              echo "advertised.listeners={{ .Values.advertisedListeners }}" >> /tmp/own.properties
              set -- /tmp/own.properties /etc/zoolog/chart/zoolog.properties
              [ -e /etc/zoolog/secrets/zoolog.properties ] && set -- "$@" /etc/zoolog/secrets/zoolog.properties
              exec zoolog serve "$@"
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: HOST
              value: $(POD_NAME).{{ include "zoolog.domain" . }}
          ports:
            - {name: zookeeper, containerPort: 2181}
            - {name: kafka, containerPort: 9092}
            - {name: nodes, containerPort: 9093}
            - {name: http, containerPort: 8080}
          # After a crash, the node recovers its partitions before it responds.
          startupProbe: {httpGet: {path: /livez, port: http}, periodSeconds: 2, failureThreshold: 1800}
          livenessProbe: {httpGet: {path: /livez, port: http}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: http}, periodSeconds: 2, timeoutSeconds: 2}
          resources: {{ toJson .Values.resources }}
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
      volumes:
        - name: properties
          configMap: {name: {{ include "zoolog.name" . }}}
        - name: tmp
          emptyDir: {}
        {{- if .Values.secretName }}
        - name: secrets
          secret: {secretName: {{ .Values.secretName | quote }}}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}
