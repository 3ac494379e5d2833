{{- range list "node" "router" (ternary "" "etcd" (empty (include "segue.etcdReplicas" .))) | compact }}
{{- $pods := dict "root" $ "role" . }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "segue.metadata" $pods | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "segue.selector" $pods | nindent 6 }}
{{- end }}
