{{- define "coreline.releaseLabels" -}}
app.kubernetes.io/name: coreline
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "coreline.labels" -}}
{{ include "coreline.releaseLabels" . }}
{{- with .Values.labels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* Selects the nodes, and not the pods of Jobs. It has none of the user's labels, because a selector cannot be changed. */}}
{{- define "coreline.nodeSelector" -}}
{{ include "coreline.releaseLabels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "coreline.nodeLabels" -}}
{{ include "coreline.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* Empty for the default one of the namespace. */}}
{{- define "coreline.serviceAccount" -}}
{{ (.Values.serviceAccount).name | default (ternary .Release.Name "" ((.Values.serviceAccount).create | default false)) }}
{{- end }}

{{/* The user's affinity, and the rule that keeps the pods on different nodes. */}}
{{- define "coreline.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- if not .Values.shareNodes }}
{{- $anti := $affinity.podAntiAffinity | default dict }}
{{- $key := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- $own := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "coreline.nodeSelector" . | fromYaml)) }}
{{- $_ := set $affinity "podAntiAffinity" (set $anti $key (append (get $anti $key | default list) $own)) }}
{{- end }}
{{- with $affinity }}{{ toYaml . }}{{ end }}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "coreline.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The host of all listeners. An empty one is IPv4 only. [::] is both families, but fails on a kernel without IPv6. */}}
{{- define "coreline.listenHost" -}}
{{ if has "IPv6" (.Values.ipFamilies | default list) }}[::]{{ end }}
{{- end }}

{{/* For the spec of each Service. Without these fields, it has only the primary family of the cluster. */}}
{{- define "coreline.serviceFamilies" -}}
{{- with .Values.ipFamilies }}
  ipFamilies: {{ toJson . }}
  ipFamilyPolicy: {{ ternary "SingleStack" "RequireDualStack" (eq (len .) 1) }}
{{- end }}
{{- end }}

{{/* A UUID in Kafka's notation, derived from a text. Unlike a random one, it survives a reinstallation on the same volumes. */}}
{{- define "coreline.uuid" -}}
{{ sha256sum . | trunc 21 }}A
{{- end }}

{{- define "coreline.clusterId" -}}
{{ .Values.clusterId | default (include "coreline.uuid" (printf "%s/%s" .Release.Namespace .Release.Name)) }}
{{- end }}

{{/* The addresses of the voters. Takes the root context and a port. */}}
{{- define "coreline.voterAddresses" -}}
{{- $root := first . }}
{{- $all := list }}
{{- range until (int $root.Values.controllers) }}
{{- $all = append $all (printf "%s-%d.%s:%d" $root.Release.Name . (include "coreline.domain" $root) (last $)) }}
{{- end }}
{{- join "," $all }}
{{- end }}

{{- define "coreline.initialControllers" -}}
{{- $all := list }}
{{- range $id, $address := splitList "," (include "coreline.voterAddresses" (list . 9093)) }}
{{- $directory := include "coreline.uuid" (printf "%s/%d" (include "coreline.clusterId" $) $id) }}
{{- $all = append $all (printf "%d@%s:%s" $id $address $directory) }}
{{- end }}
{{- join "," $all }}
{{- end }}

{{/* The number of brokers before this revision; 0 if it is unknown. */}}
{{- define "coreline.previousBrokers" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- /* A stopped cluster cannot decommission brokers. If scaling.from is not just left over, the guard refuses the change. */}}
{{- $stated := ternary 0 (int .Values.scaling.from) (and .Values.stopped .Values.scaling.guard) }}
{{- dig "metadata" "annotations" "coreline/brokers" $stated $installed }}
{{- end }}

{{/* What cannot change after the installation. */}}
{{- define "coreline.fixedValues" -}}
coreline/clusterId: {{ include "coreline.clusterId" . | quote }}
coreline/controllers: {{ .Values.controllers | quote }}
coreline/storage: {{ toJson .Values.storage | quote }}
{{- end }}

{{/* What the guard compares with the installed object. */}}
{{- define "coreline.guardedValues" -}}
{{ include "coreline.fixedValues" . }}
coreline/tls: {{ ne .Values.tls.secretName "" | quote }}
{{- end }}

{{/*
The user and groups of all pods. OpenShift's restricted-v2 constraint refuses ids outside the range of the namespace, and assigns
those that are unset. It admits no seccomp profile but RuntimeDefault, so pods with another one run under another constraint,
which may assign no fsGroup. Without an fsGroup, the image's user can neither read the Secrets nor write to the volumes.
*/}}
{{- define "coreline.ids" -}}
{{- $areAssigned := .Values.platformAssignsIds }}
{{- if not (kindIs "bool" $areAssigned) }}
{{- $areAssigned = and (.Capabilities.APIVersions.Has "security.openshift.io/v1") (eq .Values.seccompProfile.type "RuntimeDefault") }}
{{- end }}
{{- $ids := ternary (dict) (dict "runAsUser" 1000 "runAsGroup" 1000 "fsGroup" 1000) $areAssigned }}
{{- range $key, $id := .Values.securityContext }}
{{- $_ := set $ids $key $id }}
{{- end }}
{{- /* In a fixed order, because the name of the recommission Job is a hash of this text, and a new name runs it again. */}}
{{- range list "runAsUser" "runAsGroup" "fsGroup" "supplementalGroups" }}
{{- if hasKey $ids . }}
  {{ . }}: {{ toJson (get $ids .) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "coreline.podSecurity" -}}
automountServiceAccountToken: false
# A Service named kafka would add variables that look like settings.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- include "coreline.ids" . }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {{ toJson .Values.seccompProfile }}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{- define "coreline.container" -}}
image: {{ .Values.image | quote }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* Makes commands connect as a node, which is a super user. */}}
{{- define "coreline.commandEnv" -}}
- {name: CORELINE_BOOTSTRAP_SERVER, value: {{ include "coreline.voterAddresses" (list . 9094) | quote }}}
- {name: CORELINE_COMMAND_CONFIG, value: /etc/coreline/client.properties}
{{- end }}

{{- define "coreline.configMounts" -}}
- {name: config, mountPath: /etc/coreline, readOnly: true}
{{- if .Values.tls.secretName }}
- {name: tls, mountPath: /etc/tls, readOnly: true}
{{- end }}
{{- end }}

{{/* Secrets belong to root and the pod's fsGroup, or to group 0 without one, so mode 0440 suits any user id. */}}
{{- define "coreline.configVolumes" -}}
- name: config
  configMap: {name: {{ .Release.Name | quote }}}
{{- with .Values.tls.secretName }}
- name: tls
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{/*
The containers of a Job that runs commands one after the other; the minimal image has no shell. Takes the root context and a
list of commands, each with a name, args, and optionally the volume with a password.
*/}}
{{- define "coreline.commands" -}}
{{- $root := first . }}
{{- $commands := last . }}
{{- with ($root.Values.affinity).nodeAffinity }}
affinity: {nodeAffinity: {{ toJson . }}}
{{- end }}
{{- range $index, $command := $commands }}
{{- if eq (add1 $index) (len $commands) }}
containers:
{{- else if eq $index 0 }}
initContainers:
{{- end }}
  - name: {{ $command.name }}
    args: {{ toJson $command.args }}
    {{- include "coreline.container" $root | nindent 4 }}
    env: {{- include "coreline.commandEnv" $root | nindent 6 }}
    resources:
      requests: {cpu: 100m, memory: 128Mi}
      limits: {cpu: "1", memory: 1Gi}
    volumeMounts:
      {{- include "coreline.configMounts" $root | nindent 6 }}
      {{- with $command.password }}
      - {name: {{ . }}, mountPath: /etc/user, readOnly: true}
      {{- end }}
{{- end }}
{{- end }}

{{/* The Secret with the token of scrapes; empty if there is none. */}}
{{- define "coreline.tokenSecret" -}}
{{- $isNeeded := and .Values.monitoring.serviceMonitor (gt (len .Values.users) 0) -}}
{{ .Values.monitoring.tokenSecretName | default (ternary (printf "%s-metrics" .Release.Name) "" $isNeeded) }}
{{- end }}

{{/* What a node and its restore both need. */}}
{{- define "coreline.nodeEnvAndMounts" -}}
env:
  - name: NODE_ID
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
  - name: ZONE
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
  - name: HOST_IP
    valueFrom: {fieldRef: {fieldPath: status.hostIP}}
  {{- with (.Values.tieredStorage).secretName }}
  - name: TIER_ACCESS_KEY_ID
    valueFrom: {secretKeyRef: {name: {{ quote . }}, key: accessKeyId}}
  - name: TIER_SECRET_ACCESS_KEY
    valueFrom: {secretKeyRef: {name: {{ quote . }}, key: secretAccessKey}}
  {{- end }}
  {{- with include "coreline.tokenSecret" . }}
  - name: SCRAPE_TOKEN
    valueFrom: {secretKeyRef: {name: {{ quote . }}, key: token}}
  {{- end }}
  - {name: CLUSTER_ID, value: {{ include "coreline.clusterId" . | quote }}}
  - {name: STORAGE_FORMAT_ARGS, value: "--initial-controllers={{ include "coreline.initialControllers" . }}"}
  {{- include "coreline.commandEnv" . | nindent 2 }}
  {{- with .Values.env }}{{ toYaml . | nindent 2 }}{{ end }}
volumeMounts:
  {{- include "coreline.configMounts" . | nindent 2 }}
  - {name: tmp, mountPath: /tmp}
  {{- range until (int .Values.storage.volumes) }}
  - {name: data-{{ . }}, mountPath: /var/lib/coreline/data-{{ . }}}
  {{- end }}
  {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
