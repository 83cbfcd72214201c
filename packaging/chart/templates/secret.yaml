{{- if and (include "zoolog.securesQuorum" (include "zoolog.givenSettings" . | fromJson)) (not (.Values.quorumAuthentication).secretName) }}
{{- $name := include "zoolog.quorumSecret" . }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "zoolog.allLabels" . | nindent 4 }}
  # A rollback to a chart without this Secret must not lead to a second password.
  annotations: {helm.sh/resource-policy: keep}
# `helm template` generates another password each time. Applying it must fail, or restarted pods could not join the others.
immutable: true
data:
  password: {{ lookup "v1" "Secret" .Release.Namespace $name | dig "data" "password" (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
