{{- /* Two Jobs keep the cluster's nodes equal to nodes.replicas; see scale.sh. They decide when they run, because
Argo CD cannot look up the cluster's state, and a rollback runs the hooks that were stored with the old release. */}}
{{- $placement := pick .Values.routers "nodeSelector" "tolerations" "priorityClassName" }}
{{- $scale := dict "root" . "role" "scale" "values" (merge $placement (.Values.setup | default dict)) }}
{{- $name := .Release.Name }}
{{- $secret := .Values.secret }}
{{- /* A router always admits its own key. */}}
{{- $files := list "admin-password" (print $secret.routerKey ".pub") (ternary "" $secret.routerKey (empty $secret.clientKeys)) }}
{{- range $stage, $job := dict "before" "drain" "after" "grow" }}
{{- $prefix := ternary "pre" "post" (eq $stage "before") }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- set (include "segue.metadata" $scale | fromYaml) "name" (print $name "-" $job) | toYaml | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $prefix }}-upgrade,{{ $prefix }}-rollback
    # After the setup Job, so that an invalid configuration drains no node.
    helm.sh/hook-weight: "3"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      {{- include "segue.podMetadata" $scale | nindent 6 }}
    spec:
      {{- include "segue.hookPodSpec" $scale | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: {{ $job }}
          {{- include "segue.image" $ | nindent 10 }}
          {{- include "segue.containerSecurity" $ | nindent 10 }}
          resources:
            requests: {cpu: 10m}
            limits: {cpu: 250m, memory: 256Mi}
          # Kubernetes would expand $(NAME) and $$ in the script.
          command: [sh, -c, {{ $.Files.Get "scale.sh" | replace "$" "$$" | quote }}, scale.sh, {{ $stage }}]
          env:
            - {name: REPLICAS, value: {{ quote $.Values.nodes.replicas }}}
            - {name: NODE_SERVICE, value: {{ $name }}-node}
            - {name: METRICS_URL, value: "http://{{ $name }}-console:15692/metrics"}
            - name: CLUSTER_FILE
              value: |
                cluster: {{ quote $name }}
                shards: {{ $.Values.shards }}
                routers: [{id: placeholder, endpoint: "tcp://{{ $name }}:5680"}]
                {{- include "segue.nodes" $ | nindent 16 }}
            - {name: SEGUE_ROUTER, value: "tcp://{{ $name }}:5680"}
            - {name: SEGUE_ROUTER_KEY_FILE, value: /etc/segue/secrets/{{ $secret.routerKey }}.pub}
            {{- if $secret.clientKeys }}
            - {name: SEGUE_CLIENT_KEY_FILE, value: /etc/segue/secrets/{{ $secret.routerKey }}}
            {{- end }}
          volumeMounts:
            - {name: secrets, mountPath: /etc/segue/secrets, readOnly: true}
            - {name: work, mountPath: /run/segue}
      volumes:
        - name: secrets
          secret:
            secretName: {{ $secret.name | default $name | quote }}
            defaultMode: 0440
            # The Job needs these only if the nodes change.
            optional: true
            items:
              {{- range compact $files }}
              - {key: {{ quote . }}, path: {{ quote . }}}
              {{- end }}
        - {name: work, emptyDir: {medium: Memory}}
{{- end }}
