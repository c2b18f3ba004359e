{{- /* Refuses changes of fixed values. checks.yaml does that earlier, but only if Helm has access to the cluster. */}}
{{- if .Values.scaling.guard }}
{{- $name := printf "coreline.%s.%s.values" .Release.Namespace .Release.Name }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "coreline.labels" . | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}}
    resourceRules:
      - {apiGroups: [apps], apiVersions: [v1], operations: [UPDATE], resources: [statefulsets], resourceNames: [{{ .Release.Name | quote }}]}
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [configmaps], resourceNames: [{{ .Release.Name | quote }}]}
  variables:
    - {name: before, expression: "oldObject.metadata.?annotations.orValue({})"}
    - {name: after, expression: "object.metadata.?annotations.orValue({})"}
    # The ConfigMap of an earlier version of the chart has no annotations.
    - {name: changed, expression: "variables.before.filter(key, key in variables.after && variables.after[key] != variables.before[key])"}
    - name: wasStopped
      expression: "request.kind.kind == 'ConfigMap' ? variables.before[?'coreline/stopped'].orValue('') == 'true' : dyn(oldObject).spec.replicas == 0"
  validations:
    {{- range $key, $_ := include "coreline.fixedValues" . | fromYaml }}
    - expression: "!('{{ $key }}' in variables.changed)"
      messageExpression: >-
        '{{ base $key }} cannot be changed after the installation: expected ' + string(variables.before['{{ $key }}'])
        + ', got ' + string(variables.after['{{ $key }}'])
    {{- end }}
    - expression: "!('coreline/tls' in variables.changed) || variables.wasStopped"
      message: "nodes with and without TLS cannot form a quorum: first upgrade with stopped=true, then change tls.secretName"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "coreline.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
