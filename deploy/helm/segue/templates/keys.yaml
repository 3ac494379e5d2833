{{- /* A template cannot derive a public key, so a Job runs `segue keygen`. The Secret is not part of the
release, so Helm never changes it, deletes it or records it in the release history. */}}
{{- if not .Values.secret.name }}
{{- $keys := dict "root" . "role" "keys" }}
{{- $name := print .Release.Name "-keys" }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" }}
{{- $_ := set $hook "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "segue.metadata" $keys | nindent 2 }}
  annotations: {{ toJson $hook }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "segue.metadata" $keys | nindent 2 }}
  annotations: {{ toJson $hook }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "segue.metadata" $keys | nindent 2 }}
  annotations: {{ set (deepCopy $hook) "helm.sh/hook-weight" "1" | toJson }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "segue.metadata" $keys | nindent 2 }}
  annotations: {{ set (deepCopy $hook) "helm.sh/hook-weight" "2" | toJson }}
spec:
  template:
    metadata:
      labels:
        {{- include "segue.selector" $keys | nindent 8 }}
    spec:
      {{- $routers := include "segue.podSpec" (dict "root" . "role" "router") | fromYaml }}
      {{- pick $routers "securityContext" "imagePullSecrets" "nodeSelector" "tolerations" | toYaml | nindent 6 }}
      enableServiceLinks: false
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      containers:
        - name: keys
          {{- include "segue.image" . | nindent 10 }}
          {{- include "segue.containerSecurity" . | nindent 10 }}
          resources:
            limits: {cpu: 250m, memory: 128Mi}
          workingDir: /keys
          command:
            - sh
            - -euc
            - |
              for key in {{ append .Values.secret.clusterKeys .Values.secret.routerKey | uniq | join " " }}; do
                segue keygen "./$key"
              done
              head -c 20 /dev/urandom | base32 -w 0 >admin-password
              data=$(for file in *; do printf '"%s": "%s",' "$file" "$(base64 -w 0 "./$file")"; done)
              account=/var/run/secrets/kubernetes.io/serviceaccount
              status=$(printf '{"metadata": {"name": "{{ .Release.Name }}"}, "data": {%s}}' "${data%,}" |
                curl --silent --show-error --max-time 60 --noproxy '*' --cacert $account/ca.crt \
                  --oauth2-bearer "$(cat $account/token)" --json @- --output reply --write-out '%{http_code}' \
                  https://kubernetes.default.svc/api/v1/namespaces/{{ .Release.Namespace }}/secrets)
              case $status in
                201) echo 'created the Secret' ;;
                409) echo 'kept the existing Secret' ;;
                *) echo "cannot create the Secret: HTTP status $status"; grep '"message"' reply; exit 1 ;;
              esac
          volumeMounts:
            - {name: keys, mountPath: /keys}
      volumes:
        - name: keys
          emptyDir: {medium: Memory}
{{- end }}
