{{- $values := .Values.ingress }}
{{- $console := dict "root" . "role" "console" -}}
# The clients' Service may be a load balancer, which must not expose plain HTTP.
apiVersion: v1
kind: Service
metadata:
  {{- include "segue.metadata" $console | nindent 2 }}
spec:
  selector:
    {{- include "segue.selector" (dict "root" . "role" "router") | nindent 4 }}
  ports:
    {{- $port := ternary "https" "http" (empty (include "segue.plainHttp" .)) }}
    - {name: {{ $port }}, appProtocol: {{ $port }}, port: {{ ternary 15671 15672 (eq $port "https") }}}
    # For the Jobs that drain and add nodes.
    - {name: metrics, port: 15692}
{{- if $values.enabled }}
{{- $host := required "set ingress.host to the console's host name" $values.host }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "segue.metadata" $console | nindent 2 }}
  annotations: {{ toJson $values.annotations }}
spec:
  {{- with $values.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with $values.tlsSecret }}
  tls:
    - {hosts: [{{ quote $host }}], secretName: {{ quote . }}}
  {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths:
          - path: {{ dig "http" "path_prefix" "" $.Values.config | default "/" | quote }}
            pathType: Prefix
            backend:
              service: {name: {{ .Release.Name }}-console, port: {name: {{ $port }}}}
{{- end }}
