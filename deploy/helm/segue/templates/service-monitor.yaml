{{- if .Values.serviceMonitor.enabled }}
{{- $metrics := dict "root" . "role" "metrics" -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "segue.metadata" $metrics | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "segue.selector" (dict "root" .) | nindent 4 }}
  ports:
    - {name: metrics, port: 15692, targetPort: metrics}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- $labels := dict "labels" (.Values.serviceMonitor.labels | default dict) }}
  {{- merge (include "segue.metadata" $metrics | fromYaml) $labels | toYaml | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "segue.selector" $metrics | nindent 6 }}
  endpoints:
    - port: metrics
      # The alert rules and the dashboard expect one job per cluster, named "segue...", without etcd.
      relabelings:
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component], regex: node|router}
        - {action: replace, targetLabel: job, replacement: segue-{{ .Release.Namespace }}-{{ .Release.Name }}}
{{- end }}
