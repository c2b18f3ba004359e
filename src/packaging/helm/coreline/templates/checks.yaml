{{- /* Refuses what the schema cannot express, before Helm changes any object. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,43}[a-z0-9])?$" .Release.Name) }}
{{- fail (printf "release name %s: expected at most 45 lowercase letters, digits and hyphens, beginning with a letter" .Release.Name) }}
{{- end }}
{{- if lt (int .Values.replicas) (int .Values.controllers) }}
{{- fail (printf "replicas is %v: expected at least %v, the number of controllers" .Values.replicas .Values.controllers) }}
{{- end }}
{{- if and .Values.users (not .Values.tls.secretName) }}
{{- fail "users requires tls.secretName, because nodes authenticate to each other with that certificate" }}
{{- end }}
{{- if and (eq .Values.external.type "LoadBalancer") (not (contains "{id}" .Values.external.host)) }}
{{- fail "external.host: expected a name for each load balancer, such as kafka-{id}.example.org" }}
{{- end }}
{{- if and (.Values.restore).enabled (not (.Values.tieredStorage).url) }}
{{- fail "restore.enabled requires tieredStorage.url, the object store that has the backup" }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $installed := .metadata.annotations | default dict }}
{{- range $key, $value := include "coreline.fixedValues" $ | fromYaml }}
{{- if and (hasKey $installed $key) (ne (get $installed $key) $value) }}
{{- fail (printf "%s cannot be changed after the installation: expected %s, got %s" (base $key) (get $installed $key) $value) }}
{{- end }}
{{- end }}
{{- if and .spec.replicas (ne (get $installed "coreline/tls") (ne $.Values.tls.secretName "" | toString)) }}
{{- fail "nodes with and without TLS cannot form a quorum: first upgrade with stopped=true, then change tls.secretName" }}
{{- end }}
{{- if and (lt (int $.Values.replicas) (int (get $installed "coreline/brokers"))) (not .spec.replicas) }}
{{- fail "a stopped cluster cannot decommission brokers: first upgrade with stopped=false, then lower replicas" }}
{{- end }}
{{- end }}
