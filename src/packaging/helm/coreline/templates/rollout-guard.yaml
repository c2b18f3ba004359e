{{- /*
With podManagementPolicy Parallel, the StatefulSet controller replaces a pod although another one is down (kubernetes#96218).
This policy refuses that deletion, and the controller repeats it whenever a pod changes. Unlike a hook, it also covers
`kubectl rollout restart` and a failure in the middle of a rollout, and does not keep a fix from being applied.

The parameters are the pods, each of which must pass. The StatefulSet would not do: its status counts terminating pods as ready,
and the API server's cache of it stops for good when the last policy that uses it is deleted (kubernetes#130887).
*/}}
{{- if .Values.scaling.guard }}
{{- $name := printf "coreline.%s.%s.rollout" .Release.Namespace .Release.Name }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "coreline.labels" . | nindent 4 }}
spec:
  paramKind: {apiVersion: v1, kind: Pod}
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}}
    objectSelector:
      matchLabels: {{- include "coreline.nodeSelector" . | nindent 8 }}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods]}
  matchConditions:
    # Where the controller shares its user with others, it differs from kubectl and the garbage collector in its options.
    - name: by-the-statefulset-controller
      expression: >-
        request.userInfo.username == 'system:serviceaccount:kube-system:statefulset-controller'
        || (request.userInfo.username == 'system:kube-controller-manager' || 'system:masters' in request.userInfo.groups)
        && !has(request.options.propagationPolicy)
    - name: not-scaled-away
      expression: int(oldObject.metadata.labels['apps.kubernetes.io/pod-index']) < {{ ternary 0 (int .Values.replicas) .Values.stopped }}
    # A pod that is down itself may always be replaced, which mends a broken rollout.
    - name: running
      expression: >-
        !has(oldObject.metadata.deletionTimestamp) && oldObject.status.phase == 'Running'
        && !oldObject.status.?containerStatuses.orValue([]).exists(one, one.name == 'coreline' && !has(one.state.running))
  validations:
    - expression: >-
        params.metadata.name == oldObject.metadata.name
        || !has(params.metadata.deletionTimestamp)
        && params.status.?conditions.orValue([]).exists(one, one.type == 'Ready' && one.status == 'True')
      messageExpression: >-
        oldObject.metadata.name + ' is not replaced while ' + params.metadata.name + ' is not ready. `coreline status` names the'
        + ' broker that is down. If it needs the new revision, delete its pod with kubectl'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "coreline.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
  paramRef:
    namespace: {{ .Release.Namespace | quote }}
    selector:
      matchLabels: {{- include "coreline.nodeSelector" . | nindent 8 }}
    parameterNotFoundAction: Allow
{{- end }}
