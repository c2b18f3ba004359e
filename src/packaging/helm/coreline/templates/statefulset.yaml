apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "coreline.labels" . | nindent 4 }}
  annotations:
    {{- include "coreline.guardedValues" . | nindent 4 }}
    coreline/rollout-guard: {{ .Values.scaling.guard | quote }}
    coreline/brokers: {{ .Values.replicas | quote }}
    {{- if gt (int (include "coreline.previousBrokers" .)) (int .Values.replicas) }}
    coreline/decommissioned-from: {{ include "coreline.previousBrokers" . | quote }}
    {{- end }}
spec:
  replicas: {{ ternary 0 .Values.replicas .Values.stopped }}
  serviceName: {{ .Release.Name }}-nodes
  # No node is ready until the controllers have found each other. rollout-guard.yaml makes updates wait for all pods.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "coreline.nodeSelector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (dict) (.Values.podLabels | default dict) (include "coreline.nodeLabels" . | fromYaml) | toYaml | nindent 8 }}
      annotations:
        coreline/config: {{ print (include "coreline.serverProperties" .) (ternary .Values.external.firstNodePort "" (eq .Values.external.type "NodePort")) | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "coreline.podSecurity" . | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      terminationGracePeriodSeconds: 120
      {{- with include "coreline.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with include "coreline.affinity" . }}
      affinity: {{- nindent 8 . }}
      {{- end }}
      {{- if .Values.racksFromZones }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          # A preference, so that pods are also scheduled on nodes without zones.
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "coreline.nodeSelector" . | nindent 14 }}
      {{- end }}
      {{- if (.Values.restore).enabled }}
      initContainers:
        - name: restore
          {{- include "coreline.container" . | nindent 10 }}
          args:
            - restore
            - --config=/etc/coreline/server.properties
            - --kafka-variables
            - --override=advertised.listeners={{ include "coreline.advertisedListeners" . }}
            - --controllers={{ regexReplaceAll ":9093:[^,]+" (include "coreline.initialControllers" .) ":9093" }}
            - --brokers={{ until (int .Values.replicas) | join "," }}
            - --execute
            - --ignore-formatted
            {{- range .Values.restore.flags }}
            - {{ quote . }}
            {{- end }}
          {{- include "coreline.nodeEnvAndMounts" . | nindent 10 }}
          # Unless each container has equal requests and limits, the pod gets no exclusive cores.
          resources:
            requests: {cpu: {{ .Values.cores | quote }}, memory: {{ .Values.memory }}}
            limits: {cpu: {{ .Values.cores | quote }}, memory: {{ .Values.memory }}}
      {{- end }}
      containers:
        - name: coreline
          {{- include "coreline.container" . | nindent 10 }}
          args:
            - start
            - --config=/etc/coreline/server.properties
            - --kafka-variables
            - --override=advertised.listeners={{ include "coreline.advertisedListeners" . }}
            {{- /* Not in the ConfigMap, which pods of an older image read during an upgrade: they would refuse the key. */}}
            {{- if include "coreline.tokenSecret" . }}
            - --override=coreline.metrics.token=${env:SCRAPE_TOKEN}
            {{- end }}
          {{- include "coreline.nodeEnvAndMounts" . | nindent 10 }}
          ports:
            - {name: client, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: nodes, containerPort: 9094}
            - {name: metrics, containerPort: 9644}
            {{- if .Values.external.type }}
            - {name: external, containerPort: 9095}
            {{- end }}
            {{- if .Values.console }}
            - {name: console, containerPort: 8081}
            {{- end }}
          # A check responds within 5 seconds.
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            timeoutSeconds: 6
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health/ready, port: metrics}
            timeoutSeconds: 6
            periodSeconds: 2
            failureThreshold: 2
          # With equal requests and limits and a whole number of cores, the kubelet's static CPU manager assigns exclusive cores.
          resources:
            requests: {cpu: {{ .Values.cores | quote }}, memory: {{ .Values.memory }}}
            limits: {cpu: {{ .Values.cores | quote }}, memory: {{ .Values.memory }}}
      volumes:
        {{- include "coreline.configVolumes" . | nindent 8 }}
        - {name: tmp, emptyDir: {}}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    {{- range until (int .Values.storage.volumes) }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data-{{ . }}}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ $.Values.storage.size }}}}
        {{- with $.Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
    {{- end }}
