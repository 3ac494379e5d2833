{{- $node := dict "root" . "role" "node" "values" .Values.nodes }}
{{- $zoneLabel := .Values.nodes.zoneLabel }}
{{- $etcdSecret := include "segue.etcdSecret" . }}
{{- $publicKey := print .Values.secret.routerKey ".pub" -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "segue.metadata" $node | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other before they can become ready, and keep serving while they are unready without etcd.
  publishNotReadyAddresses: true
  selector:
    {{- include "segue.selector" $node | nindent 4 }}
  ports:
    - {name: cluster, port: 7411, targetPort: cluster}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "segue.metadata" $node | nindent 2 }}
spec:
  serviceName: {{ .Release.Name }}-node
  replicas: {{ .Values.nodes.replicas }}
  # The first node of a new cluster waits for a second one. Updates still replace one pod at a time, and
  # wait until it is ready. A replicated node is ready when it is in sync again.
  podManagementPolicy: Parallel
  # Gives routers time to find a replaced node's new address before the next node stops.
  minReadySeconds: 10
  {{- with .Values.nodes.updateStrategy }}
  updateStrategy: {{ toJson . }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "segue.selector" $node | nindent 6 }}
  template:
    metadata:
      {{- include "segue.podMetadata" $node | nindent 6 }}
    spec:
      {{- include "segue.podSpec" $node | nindent 6 }}
      {{- if or $zoneLabel .Values.nodes.extraInitContainers }}
      initContainers:
        {{- if $zoneLabel }}
        - name: zone
          {{- include "segue.image" . | nindent 10 }}
          {{- include "segue.containerSecurity" . | nindent 10 }}
          resources:
            requests: {cpu: 10m}
            limits: {cpu: 250m, memory: 64Mi}
          command:
            - sh
            - -euc
            - |
              machine=$(curl --silent --show-error --fail --max-time 60 --noproxy '*' \
                --cacert /account/ca.crt --oauth2-bearer "$(cat /account/token)" \
                --header 'Accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1' \
                "https://kubernetes.default.svc/api/v1/nodes/$MACHINE?pretty=true")
              printf '%s\n' "$machine" | sed -n 's|^ *"{{ $zoneLabel }}": "\([^"]*\)".*|\1|p' | head -n 1 >/zone/name
          env:
            - name: MACHINE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          volumeMounts:
            - {name: account, mountPath: /account, readOnly: true}
            - {name: zone, mountPath: /zone}
        {{- end }}
        {{- include "segue.entries" .Values.nodes.extraInitContainers | nindent 8 }}
      {{- end }}
      containers:
        - {{- include "segue.container" $node | nindent 10 }}
          command:
            {{- if $zoneLabel }}
            - sh
            - -c
            - exec env "SEGUE_ZONE_${SEGUE_NODE_ID##*-}=$(cat /etc/segue/zone/name)" "$0" "$@"
            {{- end }}
            - segue-node
            - --config=/etc/segue/config/cluster.yaml
            - --id=$(SEGUE_NODE_ID)
          {{- if .Values.definitions }}
          args: [--definitions, /etc/segue/definitions/definitions]
          {{- end }}
          env:
            - name: SEGUE_NODE_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: SEGUE_ADMIN_PASSWORD_FILE, value: /etc/segue/secrets/admin-password}
            {{- with .Values.etcd.credentialsSecret }}
            - name: SEGUE_ETCD_USER
              valueFrom: {secretKeyRef: {name: {{ quote . }}, key: username}}
            - name: SEGUE_ETCD_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ quote . }}, key: password}}
            {{- end }}
            # For the `segue` command in this pod.
            - {name: TMPDIR, value: /var/lib/segue}
            - {name: SEGUE_ROUTER, value: "tcp://{{ .Release.Name }}:5680,tcp://{{ .Release.Name }}-router:5680"}
            - {name: SEGUE_ROUTER_KEY_FILE, value: /etc/segue/secrets/{{ $publicKey }}}
            {{- include "segue.entries" .Values.nodes.extraEnv | nindent 12 }}
          ports:
            - {name: cluster, containerPort: 7411}
            - {name: metrics, containerPort: 15692}
          volumeMounts:
            - {name: config, mountPath: /etc/segue/config, readOnly: true}
            - {name: secrets, mountPath: /etc/segue/secrets, readOnly: true}
            - {name: data, mountPath: /var/lib/segue}
            {{- if .Values.nodes.backupClaim }}
            - {name: backup, mountPath: /backup}
            {{- end }}
            {{- if $etcdSecret }}
            - {name: etcd, mountPath: /etc/segue/etcd, readOnly: true}
            {{- end }}
            {{- if .Values.definitions }}
            - {name: definitions, mountPath: /etc/segue/definitions, readOnly: true}
            {{- end }}
            {{- if $zoneLabel }}
            - {name: zone, mountPath: /etc/segue/zone, readOnly: true}
            {{- end }}
            {{- include "segue.entries" .Values.nodes.extraVolumeMounts | nindent 12 }}
        {{- include "segue.entries" .Values.nodes.extraContainers | nindent 8 }}
      volumes:
        {{- include "segue.volumes" (dict "root" . "files" (list "admin-password" $publicKey)) | nindent 8 }}
        {{- with .Values.nodes.backupClaim }}
        - name: backup
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        {{- with $etcdSecret }}
        - name: etcd
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- if .Values.definitions }}
        - name: definitions
          secret: {secretName: {{ .Release.Name }}-definitions, defaultMode: 0440}
        {{- end }}
        {{- if $zoneLabel }}
        - {name: zone, emptyDir: {medium: Memory}}
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
        {{- include "segue.entries" .Values.nodes.extraVolumes | nindent 8 }}
  {{- include "segue.dataClaim" .Values.nodes.storage | nindent 2 }}
