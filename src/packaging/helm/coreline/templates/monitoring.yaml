{{- $job := printf "coreline-%s-%s" .Release.Namespace .Release.Name }}
{{- $labels := merge (include "coreline.labels" . | fromYaml) .Values.monitoring.labels }}
{{- $tokenSecret := include "coreline.tokenSecret" . }}
{{- if and $tokenSecret (not .Values.monitoring.tokenSecretName) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $tokenSecret | quote }}
  labels: {{- include "coreline.labels" . | nindent 4 }}
data:
  {{- /* An upgrade keeps the token, because running pods have it. */}}
  token: {{ lookup "v1" "Secret" .Release.Namespace $tokenSecret | dig "data" "token" (randAlphaNum 43 | b64enc) | quote }}
{{- end }}
{{- if .Values.monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "coreline.nodeSelector" . | nindent 6 }}
  endpoints:
    - port: metrics
      {{- with $tokenSecret }}
      authorization: {credentials: {name: {{ quote . }}, key: token}}
      {{- end }}
      relabelings:
        # The alert rules expect one job per cluster, whose name begins with coreline.
        - {action: replace, targetLabel: job, replacement: {{ $job }}}
        # A pod's IP address changes with every restart.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{ toJson $labels }}
spec: {{- .Files.Get "files/prometheus-alerts.yml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-dashboard
  labels:
    {{- include "coreline.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  coreline.json: {{ .Files.Get "files/grafana-dashboard.json" | toJson }}
{{- end }}
