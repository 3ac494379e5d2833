{{- $values := .Values.etcd }}
{{- $replicas := include "segue.etcdReplicas" . }}
{{- if $replicas }}
{{- if or $values.endpoints $values.credentialsSecret (not $values.clientCertificate) }}
{{- fail "etcd.endpoints, credentialsSecret and clientCertificate are for an existing etcd; set etcd.replicas to 0" }}
{{- end }}
{{- $etcd := dict "root" . "role" "etcd" "values" $values }}
{{- $service := print .Release.Name "-etcd" }}
{{- $members := list }}
{{- range until (int $replicas) }}
{{- $members = append $members (printf "%s-%d=https://%s-%d.%s:2380" $service . $service . $service) }}
{{- end -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "segue.metadata" $etcd | nindent 2 }}
spec:
  clusterIP: None
  # Members must find each other before they can become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "segue.selector" $etcd | nindent 4 }}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "segue.metadata" $etcd | nindent 2 }}
spec:
  serviceName: {{ $service }}
  replicas: {{ $replicas }}
  podManagementPolicy: Parallel
  minReadySeconds: 10
  {{- with $values.updateStrategy }}
  updateStrategy: {{ toJson . }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "segue.selector" $etcd | nindent 6 }}
  template:
    metadata:
      {{- include "segue.podMetadata" $etcd | nindent 6 }}
    spec:
      {{- include "segue.podSpec" $etcd | nindent 6 }}
      {{- with $values.extraInitContainers }}
      initContainers: {{ toJson . }}
      {{- end }}
      containers:
        - name: etcd
          {{- include "segue.image" . | nindent 10 }}
          resources: {{ toJson $values.resources }}
          {{- include "segue.containerSecurity" . | nindent 10 }}
          # This script sets the listeners and requires TLS with client certificates.
          command: [segue-etcd]
          env:
            - name: ETCD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: ETCD_INITIAL_CLUSTER, value: {{ join "," $members | quote }}}
            {{- include "segue.entries" $values.extraEnv | nindent 12 }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # /health needs a quorum. As a liveness probe, it would restart the surviving members.
          readinessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          volumeMounts:
            - {name: tls, mountPath: /etc/segue/etcd, readOnly: true}
            - {name: data, mountPath: /var/lib/etcd}
            {{- include "segue.entries" $values.extraVolumeMounts | nindent 12 }}
        {{- include "segue.entries" $values.extraContainers | nindent 8 }}
      volumes:
        # segue.etcdSecret expects this volume first.
        - name: tls
          secret: {secretName: {{ include "segue.etcdSecret" . | quote }}, defaultMode: 0440}
        {{- include "segue.entries" $values.extraVolumes | nindent 8 }}
  {{- include "segue.dataClaim" $values.storage | nindent 2 }}
{{- end }}
