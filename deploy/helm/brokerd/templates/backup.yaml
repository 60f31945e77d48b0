{{- if (.Values.backup).enabled }}
{{- $name := include "brokerd.name" . }}
{{- $tls := include "brokerd.tls" . }}
{{- $s3 := .Values.backup.s3 | default dict }}
{{- if $s3.url }}
{{- if not (and (hasPrefix "s3://" $s3.url) $s3.existingSecret) }}
{{- fail "backup.s3 needs a url such as s3://BUCKET/PREFIX, and an existingSecret with the keys" }}
{{- end }}
{{- else }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-backup
  labels: {{- include "brokerd.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources: {requests: {storage: {{ .Values.backup.size }}}}
---
# Most storage classes bind a volume only when a pod uses it. Without this job that would be at the
# first backup, and helm --wait would wait until then. A job cannot be changed: its name changes.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-bind-{{ print .Chart.Version (include "brokerd.image" .) (include "brokerd.job" .) | sha256sum | trunc 6 }}
  labels: {{- include "brokerd.labels" . | nindent 4 }}
spec:
  template:
    spec:
      {{- include "brokerd.job" . | nindent 6 }}
      containers:
        - name: bind
          image: {{ include "brokerd.image" . }}
          command: [/usr/bin/brokerd]
          args: [version]
          securityContext: {{- include "brokerd.security" . | nindent 12 }}
          volumeMounts:
            - {name: backup, mountPath: /backup}
      volumes:
        - name: backup
          persistentVolumeClaim: {claimName: {{ $name }}-backup}
---
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{- include "brokerd.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        spec:
          {{- include "brokerd.job" . | nindent 10 }}
          containers:
            - name: backup
              image: {{ include "brokerd.image" . }}
              command: [/usr/bin/brokerctl]
              args:
                - --address={{ $name }}-admin.{{ .Release.Namespace }}.svc:8672
                - --user={{ .Values.user }}
                - {{ empty $tls | ternary "--insecure-plaintext" "--tls-ca=/etc/brokerd-tls/ca.crt" }}
                - backup
                - create
                - {{ $s3.url | default "/backup/brokerd" | quote }}
                - --keep={{ .Values.backup.keep }}
                {{- with .Values.backup.rate }}
                - --rate={{ . }}
                {{- end }}
              env:
                - name: BROKERCTL_PASSWORD
                  valueFrom: {secretKeyRef: {name: {{ include "brokerd.secret" . }}, key: password}}
                {{- if $s3.url }}
                {{- range $variable, $value := dict "AWS_ENDPOINT_URL" $s3.endpoint "AWS_REGION" $s3.region "AWS_CA_BUNDLE" (and $s3.caSecret "/etc/brokerd-s3/ca.crt") }}
                {{- if $value }}
                - {name: {{ $variable }}, value: {{ $value | quote }}}
                {{- end }}
                {{- end }}
              envFrom:
                - secretRef: {name: {{ $s3.existingSecret }}}
                {{- end }}
              securityContext: {{- include "brokerd.security" . | nindent 16 }}
              volumeMounts:
                {{- if not $s3.url }}
                - {name: backup, mountPath: /backup}
                {{- else if $s3.caSecret }}
                - {name: s3, mountPath: /etc/brokerd-s3, readOnly: true}
                {{- end }}
                {{- if $tls }}
                - {name: tls, mountPath: /etc/brokerd-tls, readOnly: true}
                {{- end }}
          volumes:
            {{- if $tls }}
            - name: tls
              secret: {secretName: {{ $tls }}, items: [{key: ca.crt, path: ca.crt}]}
            {{- end }}
            {{- if not $s3.url }}
            - name: backup
              persistentVolumeClaim: {claimName: {{ $name }}-backup}
            {{- else if $s3.caSecret }}
            - name: s3
              secret: {secretName: {{ $s3.caSecret }}, items: [{key: ca.crt, path: ca.crt}]}
            {{- end }}
{{- end }}
