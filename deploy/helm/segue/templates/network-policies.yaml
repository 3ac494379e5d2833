{{- if .Values.networkPolicy.enabled }}
{{- range $role, $port := dict "node" 7411 "router" 5680 }}
{{- $pods := dict "root" $ "role" $role }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "segue.metadata" $pods | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "segue.selector" $pods | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: {{ $port }}}]
      from:
        - podSelector:
            matchLabels:
              {{- include "segue.selector" (dict "root" $) | nindent 14 }}
    {{- /* A rule with an empty `from` would admit everyone, so an empty list omits its rule. */}}
    {{- if and (eq $role "router") $.Values.networkPolicy.clients }}
    - ports: [{port: 5671}, {port: 5672}, {port: 5680}, {port: 15671}, {port: 15672}
              {{- range include "segue.optionalPorts" $ | fromJson }}, {port: {{ . }}}{{ end }}]
      from: {{ toJson $.Values.networkPolicy.clients }}
    {{- end }}
    {{- if and (eq $role "router") $.Values.networkPolicy.management }}
    - ports: [{port: 15671}, {port: 15672}]
      from: {{ toJson $.Values.networkPolicy.management }}
    {{- end }}
    {{- if eq $role "router" }}
    - ports: [{port: 15692}]
      from:
        - podSelector:
            matchLabels:
              {{- include "segue.selector" (dict "root" $ "role" "scale") | nindent 14 }}
    {{- end }}
    {{- with $.Values.networkPolicy.monitoring }}
    - ports: [{port: 15692}]
      from: {{ toJson . }}
    {{- end }}
{{- end }}
{{- if include "segue.etcdReplicas" . }}
{{- $etcd := dict "root" . "role" "etcd" }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "segue.metadata" $etcd | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "segue.selector" $etcd | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- /* A member that has lost its volume rejoins through the client port of the others. */}}
    {{- range $role, $ports := dict "node" "{port: 2379}" "etcd" "{port: 2379}, {port: 2380}" }}
    - ports: [{{ $ports }}]
      from:
        - podSelector:
            matchLabels:
              {{- include "segue.selector" (dict "root" $ "role" $role) | nindent 14 }}
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports: [{port: 2381}]
      from: {{ toJson . }}
    {{- end }}
{{- end }}
{{- end }}
