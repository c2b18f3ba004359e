{{- $removed := untilStep (int .Values.replicas) (int (include "coreline.previousBrokers" .)) 1 | reverse }}
{{- if $removed }}
{{- /*
All are marked before the first wait, so that no replica moves to a broker that is about to leave. The last round finds a broker
that has joined again while the Job waited for another one. A broker is unknown if its pod has never started.
*/}}
{{- $commands := list }}
{{- range $step := list (list "check" "--dry-run") (list "begin" "--no-wait") (list "wait") (list "verify") }}
{{- range $removed }}
{{- $args := concat (list "broker" "decommission" (toString .) "--allow-unknown") (rest $step) }}
{{- $commands = append $commands (dict "name" (printf "%s-%d" (first $step) .) "args" $args) }}
{{- end }}
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-decommission
  labels: {{- include "coreline.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "coreline.labels" . | nindent 8 }}
    spec:
      restartPolicy: Never
      {{- include "coreline.podSecurity" . | nindent 6 }}
      {{- include "coreline.commands" (list . $commands) | trim | nindent 6 }}
      volumes: {{- include "coreline.configVolumes" . | nindent 8 }}
{{- end }}
