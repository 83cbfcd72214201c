{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "zoolog.name" . }}
  labels: {{- include "zoolog.allLabels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "zoolog.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Only this rule includes the quorum's port.
    - from:
        - podSelector:
            matchLabels: {{- include "zoolog.labels" . | nindent 14 }}
    {{- /* An empty `from` would allow all sources, so an empty list omits the rule. */}}
    {{- with .Values.networkPolicy.clients }}
    - from: {{ toJson . }}
      ports:
        - {port: 2181}
        - {port: 9092}
        {{- range $port, $_ := include "zoolog.clientPorts" (dict "root" $ "fixed" (list 2181 9092)) | fromJson }}
        - {port: {{ $port }}}
        {{- end }}
    {{- end }}
    {{- with .Values.networkPolicy.http }}
    - from: {{ toJson . }}
      ports: [{port: 8080}]
    {{- end }}
    {{- if .Values.external.enabled }}
    - ports: [{port: 9094}]
      {{- with .Values.external.sourceRanges }}
      from:
        {{- range . }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- if or .Values.scaling.drain (.Values.upgradeCheck).job }}
    - from:
        - podSelector:
            matchLabels: {{- include "zoolog.jobLabels" . | nindent 14 }}
      ports: [{port: {{ include "zoolog.hookPort" . }}}]
    {{- end }}
    {{- if include "zoolog.applies" . }}
    - from:
        - podSelector:
            matchLabels: {{- include "zoolog.jobLabels" . | nindent 14 }}
      ports:
        - {port: 2181}
        - {port: 9092}
        {{- range $port, $_ := include "zoolog.clientPorts" (dict "root" $ "fixed" (list 2181 9092)) | fromJson }}
        - {port: {{ $port }}}
        {{- end }}
    {{- end }}
    {{- range .Values.networkPolicy.extraIngress }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
