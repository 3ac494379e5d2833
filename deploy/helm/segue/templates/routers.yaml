{{- $router := dict "root" . "role" "router" "values" .Values.routers }}
{{- $tls := .Values.console.tlsSecret -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "segue.metadata" (dict "root" .) | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  {{- if ne .Values.service.type "ClusterIP" }}
  externalTrafficPolicy: {{ .Values.service.externalTrafficPolicy | default "Cluster" }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "segue.selector" $router | nindent 4 }}
  ports:
    - {name: segue, port: 5680, targetPort: segue}
    {{- if include "segue.plainAmqp" . }}
    - {name: amqp, port: 5672, targetPort: amqp}
    {{- end }}
    {{- if $tls }}
    - {name: amqps, port: 5671, targetPort: amqps}
    - {name: https, port: 15671, targetPort: https}
    {{- end }}
    {{- range $listener, $port := include "segue.optionalPorts" . | fromJson }}
    - {name: {{ $listener }}, port: {{ $port }}, targetPort: {{ $listener }}}
    {{- end }}
---
# While the catalog is unavailable, no router is ready, and the Service above has no endpoint. The `segue` command in a
# node's pod then uses this one, so that an operator can still see the status and repair the cluster.
apiVersion: v1
kind: Service
metadata:
  {{- include "segue.metadata" $router | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "segue.selector" $router | nindent 4 }}
  ports:
    - {name: segue, port: 5680, targetPort: segue}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "segue.metadata" $router | nindent 2 }}
spec:
  replicas: {{ .Values.routers.replicas }}
  {{- $strategy := dict "rollingUpdate" (dict "maxSurge" 1 "maxUnavailable" 0) }}
  strategy: {{ .Values.routers.updateStrategy | default $strategy | toJson }}
  selector:
    matchLabels:
      {{- include "segue.selector" $router | nindent 6 }}
  template:
    metadata:
      {{- include "segue.podMetadata" $router | nindent 6 }}
    spec:
      {{- include "segue.podSpec" $router | nindent 6 }}
      {{- with .Values.routers.extraInitContainers }}
      initContainers: {{ toJson . }}
      {{- end }}
      containers:
        - {{- include "segue.container" $router | nindent 10 }}
          command:
            - sh
            - -c
            - |
              # In an endpoint, an IPv6 address needs brackets.
              case $SEGUE_ROUTER_ADDRESS in *:*) SEGUE_ROUTER_ADDRESS="[$SEGUE_ROUTER_ADDRESS]" ;; esac
              exec segue-router --config /etc/segue/config/cluster.yaml --id "$SEGUE_ROUTER_ID"
          env:
            # Pod names are unique, so an old and a new router never share an id during an update.
            - name: SEGUE_ROUTER_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: SEGUE_ROUTER_ADDRESS
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            {{- include "segue.entries" .Values.routers.extraEnv | nindent 12 }}
          ports:
            - {name: segue, containerPort: 5680}
            - {name: metrics, containerPort: 15692}
            {{- if include "segue.plainAmqp" . }}
            - {name: amqp, containerPort: 5672}
            {{- end }}
            {{- if $tls }}
            - {name: amqps, containerPort: 5671}
            - {name: https, containerPort: 15671}
            {{- end }}
            {{- range $listener, $port := include "segue.optionalPorts" . | fromJson }}
            - {name: {{ $listener }}, containerPort: {{ $port }}}
            {{- end }}
          lifecycle:
            # Keep serving until the Service has stopped sending new connections to this pod.
            preStop:
              exec: {command: [sleep, "5"]}
          volumeMounts:
            - {name: config, mountPath: /etc/segue/config, readOnly: true}
            - {name: secrets, mountPath: /etc/segue/secrets, readOnly: true}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/segue/tls, readOnly: true}
            {{- end }}
            {{- include "segue.entries" .Values.routers.extraVolumeMounts | nindent 12 }}
        {{- include "segue.entries" .Values.routers.extraContainers | nindent 8 }}
      volumes:
        {{- $files := list .Values.secret.routerKey .Values.secret.clientKeys }}
        {{- include "segue.volumes" (dict "root" . "files" $files) | nindent 8 }}
        {{- with $tls }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- include "segue.entries" .Values.routers.extraVolumes | nindent 8 }}
