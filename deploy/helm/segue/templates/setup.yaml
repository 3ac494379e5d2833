{{- /* Before Helm changes anything, a Job checks the new configuration and creates the missing Secrets. A template
could do neither: it has no parser for the file, and cannot derive a public key. The Secrets are not part of the
release, so Helm never changes them, deletes them or records them in the release history. */}}
{{- $placement := pick .Values.routers "nodeSelector" "tolerations" "priorityClassName" }}
{{- $setup := dict "root" . "role" "setup" "values" (merge $placement (.Values.setup | default dict)) }}
{{- $name := print .Release.Name "-setup" }}
{{- $createsKeys := not .Values.secret.name }}
{{- $createsCertificate := and .Values.etcd.replicas (not .Values.etcd.tlsSecret) }}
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
              # create_secret NAME DIRECTORY
              create_secret() {
                data=$(cd "$2"; for file in *; do printf '"%s": "%s",' "$file" "$(base64 -w 0 "./$file")"; done)
                account=/var/run/secrets/kubernetes.io/serviceaccount
                status=$(printf '{"metadata": {"name": "%s"}, "data": {%s}}' "$1" "${data%,}" |
                  curl --silent --show-error --max-time 60 --retry 5 --retry-all-errors --noproxy '*' \
                    --cacert $account/ca.crt --oauth2-bearer "$(cat $account/token)" --json @- --output "$2/reply" \
                    --write-out '%{http_code}' \
                    https://kubernetes.default.svc/api/v1/namespaces/{{ .Release.Namespace }}/secrets)
                case $status in
                  201) echo "created the Secret $1" ;;
                  409) echo "kept the existing Secret $1" ;;
                  *) echo "cannot create the Secret $1: HTTP status $status"; grep '"message"' "$2/reply"; exit 1 ;;
                esac
              }
              # The check needs keys too, but not the real ones.
              cd /etc/segue
              for key in {{ append .Values.secret.clusterKeys .Values.secret.routerKey | uniq | join " " }}; do
                segue keygen "secrets/$key" >/dev/null
              done
              head -c 20 /dev/urandom | base32 -w 0 >secrets/admin-password
              segue keygen etcd $(seq -f '--etcd {{ .Release.Name }}-etcd-%g.{{ .Release.Name }}-etcd' 0 4) >/dev/null
              # Without this first user, definitions could only have users if one were an administrator.
              export SEGUE_ADMIN_PASSWORD_FILE=secrets/admin-password
              segue-node --check --config config/cluster.yaml
                {{- if .Values.definitions }} --definitions config/definitions{{ end }}
              {{- if $createsKeys }}
              create_secret {{ .Release.Name }} secrets
              {{- end }}
              {{- if $createsCertificate }}
              create_secret {{ include "segue.etcdSecret" . }} etcd
              {{- end }}
          # The configuration may refer to the nodes' variables and files.
          env: {{ toJson .Values.nodes.extraEnv }}
          volumeMounts:
            - {name: config, mountPath: /etc/segue/config, readOnly: true}
            - {name: secrets, mountPath: /etc/segue/secrets}
            - {name: etcd, mountPath: /etc/segue/etcd}
            {{- include "segue.entries" .Values.nodes.extraVolumeMounts | nindent 12 }}
      volumes:
        - {name: config, secret: {secretName: {{ $name }}}}
        - {name: secrets, emptyDir: {medium: Memory}}
        - {name: etcd, emptyDir: {medium: Memory}}
        {{- include "segue.entries" .Values.nodes.extraVolumes | nindent 8 }}
