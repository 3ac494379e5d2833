{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" .Release.Name) }}
{{- fail "the release name is part of host names, so it must be 1 to 40 of a-z 0-9 - and start with a letter" }}
{{- end }}
{{- if gt (int .Values.nodes.replicas) (int .Values.shards) }}
{{- fail "nodes.replicas exceeds shards; each node needs at least one shard" }}
{{- end }}
{{- $factor := include "segue.factor" . | int }}
{{- if gt $factor (int .Values.nodes.replicas) }}
{{- fail "replication.factor exceeds nodes.replicas; each replica of a shard needs its own node" }}
{{- end }}
{{- if and (gt $factor 1) (not (or (include "segue.etcdReplicas" .) .Values.etcd.endpoints)) }}
{{- fail "replication needs etcd; set etcd.replicas or etcd.endpoints" }}
{{- end }}
{{- if .Values.nodes.zones }}
{{- fail "nodes.zones can differ from the machines' zones; set it to null, and set nodes.zoneLabel instead" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "segue.metadata" (dict "root" .) | nindent 2 }}
data:
  cluster-protocol: {{ include "segue.clusterProtocol" . | quote }}
  cluster.yaml: |
    {{- include "segue.clusterFile" . | nindent 4 }}
{{- with include "segue.definitions" . }}
---
# Definitions can contain password hashes.
apiVersion: v1
kind: Secret
metadata:
  {{- include "segue.metadata" (dict "root" $ "role" "definitions") | nindent 2 }}
data: {definitions: {{ quote . }}}
{{- end }}
