{{/* Templates that describe a pod take a dict of "root" (the chart's context), "role" (node, router, etcd,
setup or scale) and "values" (the role's section of the values). */}}

{{- define "segue.selector" -}}
app.kubernetes.io/name: segue
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
{{- with .role }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{/* The metadata of an object. It is named after the release, followed by the role if there is one. */}}
{{- define "segue.metadata" -}}
name: {{ list .root.Release.Name .role | compact | join "-" | quote }}
namespace: {{ .root.Release.Namespace | quote }}
labels:
  {{- $own := dict "app.kubernetes.io/managed-by" .root.Release.Service }}
  {{- $_ := set $own "app.kubernetes.io/version" .root.Chart.AppVersion }}
  {{- range $key, $value := merge (include "segue.selector" . | fromYaml) $own (.root.Values.commonLabels | default dict) }}
  {{ quote $key }}: {{ quote $value }}
  {{- end }}
{{- end }}

{{/* These two return "true" if the routers serve the protocol without TLS, and otherwise nothing. */}}
{{- define "segue.plainAmqp" -}}
{{- $plain := toString .Values.amqp.plain }}
{{- if or (eq $plain "true") (and (eq $plain "auto") (not .Values.console.tlsSecret)) }}true{{ end }}
{{- end }}

{{- define "segue.plainHttp" -}}
{{- if or (not .Values.console.tlsSecret) (and .Values.ingress.enabled .Values.ingress.plainBackend) }}true{{ end }}
{{- end }}

{{/* The ports of the enabled MQTT and STOMP listeners by name, as JSON. */}}
{{- define "segue.optionalPorts" -}}
{{- $all := dict "mqtt" 1883 "mqtts" 8883 "web-mqtt" 15675 "web-mqtts" 15676 }}
{{- $all = merge $all (dict "stomp" 61613 "stomps" 61614 "web-stomp" 15674 "web-stomps" 15673) }}
{{- $tls := .Values.console.tlsSecret }}
{{- $ports := dict }}
{{- range $protocol := list "mqtt" "stomp" }}
{{- $values := get $.Values $protocol | default dict }}
{{- $plain := toString $values.plain }}
{{- range $name, $enabled := dict $protocol $values.enabled (print "web-" $protocol) $values.websocket }}
{{- if and $enabled (or (eq $plain "true") (and (eq $plain "auto") (not $tls))) }}
{{- $ports = merge $ports (pick $all $name) }}
{{- end }}
{{- if and $enabled $tls }}{{ $ports = merge $ports (pick $all (print $name "s")) }}{{ end }}
{{- end }}
{{- end }}
{{- toJson $ports }}
{{- end }}

{{/* The image's cluster protocol. Routers and nodes with different ones refuse each other. */}}
{{- define "segue.clusterProtocol" }}6{{ end }}

{{/* The number of copies. Whether `auto` suits an existing release is for the setup Job to decide. */}}
{{- define "segue.factor" -}}
{{- $hasOwnEtcd := and (not .Values.etcd.endpoints) (not (empty .Values.etcd.replicas)) }}
{{- $auto := ternary "3" "1" (and $hasOwnEtcd (ge (int .Values.nodes.replicas) 3)) }}
{{- toString .Values.replication.factor | replace "auto" $auto }}
{{- end }}

{{/* The number of the chart's own etcd members, or nothing if it runs none. */}}
{{- define "segue.etcdReplicas" -}}
{{- if ne (toString .Values.etcd.replicas) "auto" }}{{ .Values.etcd.replicas | default "" }}
{{- else if and (not .Values.etcd.endpoints) (ne (include "segue.factor" .) "1") }}3
{{- end }}
{{- end }}

{{/* The name of the Secret with etcd's certificate, if any. Running members keep their Secret, because they would
refuse a member with another certificate. */}}
{{- define "segue.etcdSecret" -}}
{{- if or .Values.etcd.tlsSecret (not (include "segue.etcdReplicas" .)) }}
{{- .Values.etcd.tlsSecret | default "" }}
{{- else }}
{{- $name := print .Release.Name "-etcd" }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- dig "spec" "template" "spec" "volumes" (list dict) $running | first | dig "secret" "secretName" $name }}
{{- end }}
{{- end }}

{{/* The definitions file, encoded for a Secret. */}}
{{- define "segue.definitions" -}}
{{- with .Values.definitions }}{{ ternary . (toJson .) (kindIs "string" .) | b64enc }}{{ end }}
{{- end }}

{{- define "segue.clusterFile" -}}
{{ include "segue.settings" . }}
{{ include "segue.nodes" . }}
{{- end }}

{{- define "segue.nodes" -}}
nodes:
{{- $service := print .Release.Name "-node" }}
{{- range $number := until (int .Values.nodes.replicas) }}
- id: {{ $service }}-{{ . }}
  endpoint: tcp://{{ $service }}-{{ . }}.{{ $service }}:7411
  listen: "tcp://[::]:7411"
  metrics_listen: "[::]:15692"
  {{- if $.Values.nodes.zoneLabel }}
  # Only this node has the variable. The others learn its zone from it.
  zone: ${SEGUE_ZONE_{{ . }}:-}
  {{- end }}
{{- end }}
{{- end }}

{{/* Everything in cluster.yaml except the nodes. Only a change to this part restarts the pods. */}}
{{- define "segue.settings" -}}
{{- mustMergeOverwrite (include "segue.baseSettings" . | fromYaml) .Values.config | toYaml }}
{{- end }}

{{- define "segue.baseSettings" -}}
{{- $name := .Release.Name -}}
cluster: {{ $name | quote }}
shards: {{ .Values.shards }}
memory_limit: auto
routers:
  # Each router pod fills in its own name and address. Nodes use the defaults, because the list cannot be empty.
  - id: ${SEGUE_ROUTER_ID:-placeholder}
    endpoint: tcp://${SEGUE_ROUTER_ADDRESS:-{{ $name }}}:5680
    listen: "tcp://[::]:5680"
    metrics_listen: "[::]:15692"
    http_listen: "{{ if include "segue.plainHttp" . }}[::]{{ else }}127.0.0.1{{ end }}:15672"
{{- if include "segue.plainAmqp" . }}
    amqp_listen: "[::]:5672"
{{- end }}
{{- range $listener, $port := include "segue.optionalPorts" . | fromJson }}
    {{ replace "-" "_" $listener }}_listen: "[::]:{{ $port }}"
{{- end }}
{{- if .Values.console.tlsSecret }}
    amqps_listen: "[::]:5671"
    https_listen: "[::]:15671"
tls:
  certificate_file: /etc/segue/tls/tls.crt
  key_file: /etc/segue/tls/tls.key
{{- end }}
http:
  {{- $hosts := append (.Values.console.allowedHosts | default list) .Values.ingress.host }}
  {{- range list $name (print $name "-console") }}
  {{- $service := print . "." $.Release.Namespace }}
  {{- $hosts = concat $hosts (list . $service (print $service ".svc") (print $service ".svc.cluster.local")) }}
  {{- end }}
  allowed_hosts: {{ compact $hosts | toJson }}
storage:
  data_dir: /var/lib/segue
  backup_directory: /backup
security:
  require_login: true
  {{- with .Values.service.trustedProxies }}
  trusted_proxies: {{ toJson . }}
  {{- end }}
  cluster_key_file:
    {{- range .Values.secret.clusterKeys }}
    - /etc/segue/secrets/{{ . }}
    {{- end }}
  router_key_file: /etc/segue/secrets/{{ .Values.secret.routerKey }}
  {{- with .Values.secret.clientKeys }}
  client_keys_file: /etc/segue/secrets/{{ . }}
  {{- end }}
{{- $etcd := .Values.etcd }}
{{- $members := include "segue.etcdReplicas" . }}
{{- if or $members $etcd.endpoints (ne (toString .Values.replication.factor) "auto") }}
replication:
  factor: {{ include "segue.factor" . }}
{{- end }}
{{- if or $members $etcd.endpoints }}
  etcd:
    endpoints:
      {{- range $etcd.endpoints }}
      - {{ quote . }}
      {{- end }}
      {{- range until (int $members) }}
      - https://{{ $name }}-etcd-{{ . }}.{{ $name }}-etcd:2379
      {{- end }}
    {{- if include "segue.etcdSecret" . }}
    ca_file: /etc/segue/etcd/ca.crt
    {{- if $etcd.clientCertificate }}
    certificate_file: /etc/segue/etcd/tls.crt
    key_file: /etc/segue/etcd/tls.key
    {{- end }}
    {{- end }}
    {{- if $etcd.credentialsSecret }}
    # Routers do not use etcd, so they get no credentials.
    user: ${SEGUE_ETCD_USER:-}
    password: ${SEGUE_ETCD_PASSWORD:-}
    {{- end }}
{{- end }}
{{- end }}

{{/* The chart's labels take precedence over podLabels, because they select the pods. */}}
{{- define "segue.podMetadata" -}}
{{- $labels := merge (dict) (.values.podLabels | default dict) (.root.Values.commonLabels | default dict) }}
{{- $annotations := dict }}
{{- if has .role (list "node" "router") }}
{{- $annotations = dict "prometheus.io/scrape" "true" "prometheus.io/port" "15692" }}
{{- $_ := set $annotations "kubectl.kubernetes.io/default-container" .role }}
{{- /* Nodes read the definitions only when they start. */}}
{{- $definitions := ternary (include "segue.definitions" .root) "" (eq .role "node") }}
{{- $_ := set $annotations "checksum/settings" (print (include "segue.settings" .root) $definitions | sha256sum) }}
{{- end -}}
labels:
  {{- range $key, $value := merge (include "segue.selector" . | fromYaml) $labels }}
  {{ quote $key }}: {{ quote $value }}
  {{- end }}
annotations:
  {{- range $key, $value := mergeOverwrite $annotations (.values.podAnnotations | default dict) }}
  {{ quote $key }}: {{ quote $value }}
  {{- end }}
{{- end }}

{{/* Continues a YAML list with the entries of a list, such as extraEnv. */}}
{{- define "segue.entries" -}}
{{- with . }}{{ toYaml . }}{{ end }}
{{- end }}

{{- define "segue.serviceAccount" -}}
{{ dig "serviceAccount" "name" "" .Values.AsMap | default .Release.Name | quote }}
{{- end }}

{{/* The pod of a hook, which may run before the release's service account exists. */}}
{{- define "segue.hookPodSpec" -}}
{{- $pod := include "segue.podSpec" . | fromYaml }}
{{- omit $pod "serviceAccountName" "automountServiceAccountToken" "topologySpreadConstraints" | toYaml }}
restartPolicy: Never
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "segue.podSpec" -}}
serviceAccountName: {{ include "segue.serviceAccount" .root }}
automountServiceAccountToken: false
# Service links would define variables that start with SEGUE_.
enableServiceLinks: false
{{- /* Adding timeouts.shutdown to the start of Unix time converts it to seconds. */}}
{{- $shutdown := dig "timeouts" "shutdown" "10s" (.root.Values.config | default dict) | toString }}
{{- $seconds := toDate "2006-01-02Z07" "1970-01-01Z" | dateModify $shutdown | unixEpoch }}
terminationGracePeriodSeconds: {{ max 60 (add $seconds 30) }}
securityContext: {{ toJson .root.Values.podSecurityContext }}
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $field, $value := pick .values "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- $selector := dict "labelSelector" (dict "matchLabels" (include "segue.selector" . | fromYaml)) }}
topologySpreadConstraints:
  {{- range .values.topologySpread | default .root.Values.topologySpread }}
  - {{ merge (dict) . $selector | toJson }}
  {{- end }}
{{- end }}

{{- define "segue.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The volume of a StatefulSet's pod. Takes the `storage` values. */}}
{{- define "segue.dataClaim" -}}
volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .className }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources:
        requests: {storage: {{ .size }}}
{{- end }}

{{- define "segue.image" -}}
{{- $image := .Values.image -}}
{{- $repository := required "set image.repository to an image built from deploy/Dockerfile" $image.repository -}}
{{- /* toJson prints a large number without an exponent. */ -}}
image: "{{ $repository }}:{{ dig "tag" "" $image | toJson | trimAll "\"" | default .Chart.AppVersion }}
  {{- with $image.digest }}@{{ . }}{{ end }}"
imagePullPolicy: {{ $image.pullPolicy }}
{{- end }}

{{/* The fields that node and router containers share. */}}
{{- define "segue.container" -}}
name: {{ .role }}
{{ include "segue.image" .root }}
resources: {{ toJson .values.resources }}
{{ include "segue.containerSecurity" . }}
# Allow an hour to start. Killing a node while it replays its WAL would only start the replay again.
startupProbe:
  httpGet: {path: /healthz, port: metrics}
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 1800
livenessProbe:
  httpGet: {path: /healthz, port: metrics}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: metrics}
  periodSeconds: 5
  timeoutSeconds: 5
{{- end }}

{{/* The volumes of nodes and routers. A pod sees only the cluster keys and the entries of the Secret in "files". */}}
{{- define "segue.volumes" -}}
- name: config
  configMap: {name: {{ .root.Release.Name | quote }}}
- name: secrets
  secret:
    secretName: {{ .root.Values.secret.name | default .root.Release.Name | quote }}
    defaultMode: 0440
    items:
      {{- range concat .root.Values.secret.clusterKeys .files | compact }}
      - {key: {{ quote . }}, path: {{ quote . }}}
      {{- end }}
{{- end }}
