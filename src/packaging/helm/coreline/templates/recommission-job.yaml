{{- /*
Lets brokers join that an earlier scale-down has decommissioned; for all others, the command does nothing. This is no hook: one
before the upgrade would need a running cluster, and one after it would wait for pods that wait for it.
*/}}
{{- define "coreline.recommissionPod" -}}
{{- $commands := list }}
{{- range untilStep (int .Values.controllers) (int .Values.replicas) 1 | reverse }}
{{- $commands = append $commands (dict "name" (printf "recommission-%d" .) "args" (list "broker" "recommission" (toString .))) }}
{{- end }}
metadata:
  labels: {{- include "coreline.labels" . | nindent 4 }}
spec:
  restartPolicy: OnFailure
  {{- include "coreline.podSecurity" . | nindent 2 }}
  {{- include "coreline.commands" (list . $commands) | trim | nindent 2 }}
  volumes: {{- include "coreline.configVolumes" . | nindent 4 }}
{{- end }}

{{- if and (gt (int .Values.replicas) (int .Values.controllers)) (not .Values.stopped) }}
{{- $pod := include "coreline.recommissionPod" . }}
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be changed and runs once, so each revision has its own. Under `helm template`, the revision is always 1.
  name: {{ .Release.Name }}-join-{{ list .Release.Revision .Values.scaling.from $pod | toJson | sha256sum | trunc 8 }}
  labels: {{- include "coreline.labels" . | nindent 4 }}
spec:
  # It fails until the cluster has formed, however long that takes.
  backoffLimit: 1000000
  template: {{- $pod | trim | nindent 4 }}
{{- end }}
