apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "coreline.labels" . | nindent 4 }}
  # The guard also refuses this object, because a pod that restarts would read it although the StatefulSet is unchanged.
  annotations:
    {{- include "coreline.guardedValues" . | nindent 4 }}
    coreline/stopped: {{ .Values.stopped | quote }}
data:
  server.properties: |
    {{- include "coreline.serverProperties" . | nindent 4 }}
  client.properties: |
    {{- include "coreline.clientProperties" . | nindent 4 }}
  {{- if eq .Values.external.type "NodePort" }}
  node-ports.properties: |
    {{- range until (int .Values.replicas) }}
    {{ . }}={{ add $.Values.external.firstNodePort . }}
    {{- end }}
  {{- end }}
