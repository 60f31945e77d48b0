{{- $name := include "brokerd.name" . }}
{{- $standby := .Values.standby | default dict }}
{{- if and (or $standby.enabled $standby.primary) (not (and $standby.enabled (include "brokerd.tls" .))) }}
{{- fail "both clusters of a pair need standby.enabled and tls.secretName" }}
{{- end }}
{{- if $standby.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-pair
  labels: {{- include "brokerd.labels" . | nindent 4 }}
  {{- with ($standby.service).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ ($standby.service).type | default "LoadBalancer" }}
  {{- with ($standby.service).sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- include "brokerd.selector" . | nindent 4 }}
  ports:
    - {name: admin, port: 8672, targetPort: admin}
{{- end }}
{{- if $standby.primary }}
{{- if not $standby.advertise }}
{{- fail (printf "standby.primary needs standby.advertise: the name by which the primary reaches the service %s-pair" $name) }}
{{- else if not (or .Values.existingSecret .Values.password) }}
{{- fail "standby.primary needs the primary's password, in existingSecret or password" }}
{{- else if .Values.definitions }}
{{- fail "a cluster must be empty to become a standby: leave out definitions, or clear standby.primary if it already follows" }}
{{- end }}
{{- $pod := include "brokerd.follow" . }}
---
# A job cannot be changed: its name changes. It does nothing on a cluster that has a role.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-follow-{{ sha256sum $pod | trunc 5 }}
  labels: {{- include "brokerd.labels" . | nindent 4 }}
spec:
  backoffLimit: 15 # about an hour for the nodes and the load balancers to come up
  template:
    spec: {{- $pod | nindent 6 }}
{{- end }}

{{- define "brokerd.follow" -}}
{{ include "brokerd.job" . }}
containers:
  - name: follow
    image: {{ include "brokerd.image" . }}
    command: [/usr/bin/brokerctl]
    args:
      - --address={{ include "brokerd.name" . }}-admin.{{ .Release.Namespace }}.svc:8672
      - {{ print "--user=" .Values.user | quote }}
      - --tls-ca=/etc/brokerd-ca/ca.crt
      - standby
      - follow
      - {{ printf "grpcs://%s@%s" (urlquery .Values.user | replace "+" "%20") .Values.standby.primary | quote }}
      - {{ print "--advertise=" .Values.standby.advertise | quote }}
      - --primary-ca=/etc/brokerd-ca/ca.crt
      - --if-unpaired
    env:
      {{- range list "BROKERCTL_PASSWORD" "BROKERCTL_PRIMARY_PASSWORD" }}
      - name: {{ . }}
        valueFrom: {secretKeyRef: {name: {{ include "brokerd.secret" $ }}, key: password}}
      {{- end }}
    securityContext: {{- include "brokerd.security" . | nindent 6 }}
    volumeMounts:
      - {name: ca, mountPath: /etc/brokerd-ca, readOnly: true}
volumes:
  - name: ca
    secret: {secretName: {{ .Values.standby.caSecret | default (include "brokerd.tls" .) }}, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
