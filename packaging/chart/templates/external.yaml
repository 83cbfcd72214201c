{{- $external := .Values.external }}
{{- if $external.enabled }}
{{- range $id := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" (include "zoolog.name" $) $id }}
{{- $annotations := $external.annotations | default dict | toJson | replace "$POD_NAME" $pod | fromJson }}
{{- if $external.domain }}
{{- $annotations = merge $annotations (dict "external-dns.alpha.kubernetes.io/hostname" (print $pod "." $external.domain)) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-external
  labels: {{- include "zoolog.allLabels" $ | nindent 4 }}
  annotations: {{ toJson $annotations }}
spec:
  type: {{ $external.type }}
  # A broker can lead partitions before all its replicas are in the ISR.
  publishNotReadyAddresses: true
  {{- if ne $external.type "ClusterIP" }}
  externalTrafficPolicy: {{ $external.trafficPolicy }}
  {{- end }}
  {{- if eq $external.type "LoadBalancer" }}
  loadBalancerSourceRanges: {{ toJson $external.sourceRanges }}
  {{- else if and $external.sourceRanges (not $.Values.networkPolicy.enabled) }}
  {{- fail "external.sourceRanges needs external.type=LoadBalancer or networkPolicy.enabled" }}
  {{- end }}
  selector: {{- include "zoolog.labels" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - name: kafka
      port: {{ $external.port }}
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $id }}
      {{- end }}
{{- end }}
{{- end }}
