{{- $account := .Values.serviceAccount | default dict }}
{{- if not $account.name }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "segue.metadata" (dict "root" .) | nindent 2 }}
  annotations: {{ toJson ($account.annotations | default dict) }}
automountServiceAccountToken: false
{{- end }}
{{- if .Values.nodes.zoneLabel }}
{{- $name := printf "segue:%s:%s" .Release.Namespace .Release.Name }}
{{- $metadata := set (omit (include "segue.metadata" (dict "root" .) | fromYaml) "namespace") "name" $name }}
---
# Lets a node's init container read the zone of its machine.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{ toJson $metadata }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{ toJson $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "segue.serviceAccount" . }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
