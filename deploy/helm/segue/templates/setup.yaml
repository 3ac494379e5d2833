{{- /* Before Helm changes anything, a Job checks the new configuration and creates the missing Secrets. A template
could do neither: it has no parser for the file, and cannot derive a public key. The Secrets are not part of the
release, so Helm never changes them, deletes them or records them in the release history.
The Job also compares the replication with that of an existing release, which Argo CD's templates cannot look up. */}}
{{- $placement := pick .Values.routers "nodeSelector" "tolerations" "priorityClassName" }}
{{- $setup := dict "root" . "role" "setup" "values" (merge $placement (.Values.setup | default dict)) }}
{{- $name := print .Release.Name "-setup" }}
{{- $createsKeys := not .Values.secret.name }}
{{- $createsCertificate := and (include "segue.etcdReplicas" .) (not .Values.etcd.tlsSecret) }}
{{- $isAuto := eq (toString .Values.replication.factor) "auto" }}
{{- $factor := include "segue.factor" . }}
{{- /* A Secret of the user's own does not show whether the release has been installed before, but a volume does. */}}
{{- $looksForVolume := and $isAuto (eq $factor "3") $createsCertificate (not $createsKeys) }}
{{- $claim := printf "data-%s-node-0" .Release.Name }}
{{- /* One public file of each Secret shows the Job whether that Secret exists. */}}
{{- $oldSecrets := dict }}
{{- if and $isAuto $createsKeys }}
{{- $_ := set $oldSecrets "old-keys" (dict "secret" .Release.Name "key" (print .Values.secret.routerKey ".pub")) }}
{{- end }}
{{- if and $isAuto (eq $factor "3") }}
{{- $_ := set $oldSecrets "old-etcd" (dict "secret" (include "segue.etcdSecret" .) "key" "ca.crt") }}
{{- end }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-output-log-policy" "hook-failed" }}
{{- $_ := set $hook "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "segue.metadata" $setup | nindent 2 }}
  annotations: {{ toJson $hook }}
data:
  cluster.yaml: {{ include "segue.clusterFile" . | b64enc | quote }}
  definitions: {{ include "segue.definitions" . | quote }}
{{- if or $createsKeys $createsCertificate }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "segue.metadata" $setup | nindent 2 }}
  annotations: {{ toJson $hook }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "segue.metadata" $setup | nindent 2 }}
  annotations: {{ toJson $hook }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  {{- if $looksForVolume }}
  - {apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: [{{ $claim }}], verbs: [get]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "segue.metadata" $setup | nindent 2 }}
  annotations: {{ set (deepCopy $hook) "helm.sh/hook-weight" "1" | toJson }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "segue.metadata" $setup | nindent 2 }}
  annotations: {{ set (deepCopy $hook) "helm.sh/hook-weight" "2" | toJson }}
spec:
  # Report an invalid configuration at once.
  backoffLimit: 0
  template:
    metadata:
      {{- include "segue.podMetadata" $setup | nindent 6 }}
    spec:
      {{- include "segue.hookPodSpec" $setup | nindent 6 }}
      {{- if or $createsKeys $createsCertificate }}
      serviceAccountName: {{ $name }}
      {{- end }}
      containers:
        - name: setup
          {{- include "segue.image" . | nindent 10 }}
          {{- include "segue.containerSecurity" . | nindent 10 }}
          resources:
            requests: {cpu: 10m}
            limits: {cpu: 250m, memory: 256Mi}
          command:
            - sh
            - -euc
            - |
              # request PATH REPLY_FILE [OPTION...]: calls the API server, and prints the HTTP status.
              request() {
                account=/var/run/secrets/kubernetes.io/serviceaccount path=$1 reply=$2
                shift 2
                curl --silent --show-error --max-time 60 --retry 5 --retry-all-errors --noproxy '*' \
                  --cacert $account/ca.crt --oauth2-bearer "$(cat $account/token)" "$@" --output "$reply" \
                  --write-out '%{http_code}' \
                  "https://kubernetes.default.svc/api/v1/namespaces/{{ .Release.Namespace }}/$path"
              }
              # create_secret NAME DIRECTORY
              create_secret() {
                data=$(cd "$2"; for file in *; do printf '"%s": "%s",' "$file" "$(base64 -w 0 "./$file")"; done)
                status=$(printf '{"metadata": {"name": "%s"}, "data": {%s}}' "$1" "${data%,}" |
                  request secrets "$2/reply" --json @-)
                case $status in
                  201) echo "created the Secret $1" ;;
                  409) echo "kept the existing Secret $1" ;;
                  *) echo "cannot create the Secret $1: HTTP status $status"; grep '"message"' "$2/reply"; exit 1 ;;
                esac
              }
              refuse() { echo "$*; see docs/how-to/run-on-kubernetes.md#choose-the-number-of-copies" >&2; exit 78; }
              # replication FILE: prints that section of a configuration.
              replication() { sed -n '/^replication:/,/^[^ ]/p' "$1"; }
              has_etcd() { [ -e "$1" ] && replication "$1" | grep -q '^    endpoints:'; }
              cd /etc/segue
              old=old-config/cluster.yaml
              if has_etcd $old && ! has_etcd config/cluster.yaml; then
                refuse "replication cannot be turned off: keep the release's etcd with etcd.replicas or" \
                  "etcd.endpoints, and set replication.factor"
              fi
              {{- if $isAuto }}
              if [ -e $old ]; then
                factor=$(replication $old | sed -n 's/^  factor: //p')
                [ "${factor:=1}" = {{ $factor }} ] ||
                  refuse "the number of copies would change from $factor to {{ $factor }}: set" \
                    "replication.factor=$factor to keep it, or replication.factor={{ $factor }} to change it"
              fi
              {{- if eq $factor "3" }}
              # `helm uninstall` deletes the ConfigMap, and `kubectl apply` replaces it before this Job runs. The
              # Secrets and volumes stay, and only a release with replicas has etcd's Secret.
              has_run() {
                {{- if $looksForVolume }}
                [ ! -e $old ] || return 1
                status=$(request persistentvolumeclaims/{{ $claim }} /dev/null) || exit 1
                case $status in
                  200 | 404) [ "$status" = 200 ] ;;
                  *) refuse "cannot look for {{ $claim }} (HTTP status $status): set replication.factor" ;;
                esac
                {{- else }}
                [ -e old-keys/exists ]
                {{- end }}
              }
              if [ ! -e old-etcd/exists ] && has_run; then
                refuse "this release has run before, and has no Secret for etcd: set replication.factor=1 to keep one" \
                  "copy, or replication.factor=3 for replicas, which cannot be undone"
              fi
              {{- else if gt (int .Values.nodes.replicas) 1 }}
              [ -e $old ] || [ -e old-keys/exists ] ||
                refuse "this release would keep one copy of each message, which is lost with its volume: set" \
                  "replication.factor=1 to accept that, or a higher factor for replicas"
              {{- end }}
              {{- end }}
              # A rolling update would wait for ever for the first new pod, which no old one accepts.
              if [ -e $old ] && ! grep -qsx {{ include "segue.clusterProtocol" . }} old-config/cluster-protocol; then
                echo "this chart has another cluster protocol than the running release, so uninstall that release" \
                  "first, which keeps its data; see docs/how-to/restart-and-upgrade.md#upgrade-all-at-once" >&2
                exit 78
              fi
              # The check needs keys too, but not the real ones.
              for key in {{ append .Values.secret.clusterKeys .Values.secret.routerKey | uniq | join " " }}; do
                segue keygen "secrets/$key" >/dev/null
              done
              head -c 20 /dev/urandom | base32 -w 0 >secrets/admin-password
              segue keygen etcd $(seq -f '--etcd {{ .Release.Name }}-etcd-%g.{{ .Release.Name }}-etcd' 0 4) >/dev/null
              # Without this first user, definitions could only have users if one were an administrator.
              export SEGUE_ADMIN_PASSWORD_FILE=secrets/admin-password
              segue-node --check --config config/cluster.yaml
                {{- if .Values.definitions }} --definitions config/definitions{{ end }}
              # This Secret comes first, because the keys without it indicate a release with one copy.
              {{- if $createsCertificate }}
              create_secret {{ include "segue.etcdSecret" . }} etcd
              {{- end }}
              {{- if $createsKeys }}
              create_secret {{ .Release.Name }} secrets
              {{- end }}
          # The configuration may refer to the nodes' variables and files.
          env: {{ toJson .Values.nodes.extraEnv }}
          volumeMounts:
            - {name: config, mountPath: /etc/segue/config, readOnly: true}
            - {name: secrets, mountPath: /etc/segue/secrets}
            - {name: etcd, mountPath: /etc/segue/etcd}
            - {name: old-config, mountPath: /etc/segue/old-config, readOnly: true}
            {{- range $volume, $_ := $oldSecrets }}
            - {name: {{ $volume }}, mountPath: /etc/segue/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- include "segue.entries" .Values.nodes.extraVolumeMounts | nindent 12 }}
      volumes:
        - {name: config, secret: {secretName: {{ $name }}}}
        - {name: secrets, emptyDir: {medium: Memory}}
        - {name: etcd, emptyDir: {medium: Memory}}
        # Optional volumes show what an earlier release has left, and need no Role.
        - {name: old-config, configMap: {name: {{ quote .Release.Name }}, optional: true}}
        {{- range $volume, $file := $oldSecrets }}
        - name: {{ $volume }}
          secret:
            secretName: {{ quote $file.secret }}
            optional: true
            items: [{key: {{ quote $file.key }}, path: exists}]
        {{- end }}
        {{- include "segue.entries" .Values.nodes.extraVolumes | nindent 8 }}
