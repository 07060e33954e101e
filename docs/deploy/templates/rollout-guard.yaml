{{- if .Values.rolloutGuard }}
{{- $name := include "kiloraft.name" . }}
{{- $policy := print $name "." .Release.Namespace -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
spec:
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    objectSelector:
      matchLabels: {app: {{ $name }}}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE]}
  matchConditions:
    - name: by-the-controller
      expression: >-
        request.userInfo.username in
        ['system:serviceaccount:kube-system:statefulset-controller', 'system:kube-controller-manager']
    - name: of-a-ready-pod
      expression: oldObject.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
  variables:
    - {name: stopsAll, expression: has(params.metadata.deletionTimestamp) || params.spec.replicas == 0}
  validations:
    - expression: variables.stopsAll || int(oldObject.metadata.labels['apps.kubernetes.io/pod-index']) < params.spec.replicas
      message: this pod still has votes; raise the replicas again, or run `kiloraft node decommission` for its node
    - expression: variables.stopsAll || params.status.?readyReplicas.orValue(0) >= params.spec.replicas
      message: another pod is not ready, so stopping this one could cost the majority; the rollout goes on when all are ready
    # Only a rollout deletes such a pod. If params shows none, the rules above have judged an outdated copy.
    - expression: >-
        variables.stopsAll || params.status.?observedGeneration.orValue(0) < params.metadata.generation ||
        params.status.?updatedReplicas.orValue(0) < params.spec.replicas
      message: kube-apiserver has an outdated copy of the StatefulSet; if that lasts, restart kube-apiserver, or set rolloutGuard=false
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
spec:
  policyName: {{ $policy }}
  validationActions: [Deny]
  paramRef: {name: {{ $name }}, namespace: {{ quote .Release.Namespace }}, parameterNotFoundAction: Allow}
{{- /*
When the last binding for a built-in paramKind goes, kube-apiserver stops watching that kind until its own restart
(kubernetes/kubernetes#130887). A guard that came back would judge the StatefulSet as it was then. So a second policy
and its binding, which match nothing, outlive the guard.
*/}}
{{- $keep := `{helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Prune=false,Delete=false", argocd.argoproj.io/compare-options: IgnoreExtraneous}` }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}.keep-watching
  annotations: {{ $keep }}
spec:
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  failurePolicy: Ignore
  matchConstraints:
    namespaceSelector:
      matchExpressions: [{key: kubernetes.io/metadata.name, operator: DoesNotExist}]
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE]}
  validations:
    - expression: "true"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}.keep-watching
  annotations: {{ $keep }}
spec:
  policyName: {{ $policy }}.keep-watching
  validationActions: [Audit]
  paramRef: {name: {{ $name }}, namespace: {{ quote .Release.Namespace }}, parameterNotFoundAction: Allow}
{{- end }}
