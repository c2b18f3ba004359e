{{- if (.Values.serviceAccount).create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "coreline.serviceAccount" . | quote }}
  labels: {{- include "coreline.labels" . | nindent 4 }}
  annotations: {{ toJson (.Values.serviceAccount.annotations | default dict) }}
{{- end }}
