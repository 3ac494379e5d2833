{{- $values := .Values.prometheusRule | default dict }}
{{- if $values.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- $labels := dict "labels" ($values.labels | default dict) }}
  {{- merge (include "segue.metadata" (dict "root" .) | fromYaml) $labels | toYaml | nindent 2 }}
spec:
  {{- .Files.Get "alerts.yaml" | nindent 2 }}
{{- end }}
