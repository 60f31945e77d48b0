{{- $name := include "brokerd.name" . }}
{{- if (.Values.monitoring).serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "brokerd.labels" . | nindent 4 }}
    {{- with (.Values.monitoring).labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "brokerd.selector" . | nindent 6 }}
      app.kubernetes.io/component: admin
  endpoints:
    - port: http
      path: /metrics
      {{- if eq (include "brokerd.scheme" .) "HTTPS" }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}-admin.{{ .Release.Namespace }}.svc
        {{- with include "brokerd.tls" . }}
        ca: {secret: {name: {{ . }}, key: ca.crt}}
        {{- end }}
      {{- end }}
      relabelings:
        - {targetLabel: job, replacement: brokerd}
{{- end }}
{{- if (.Values.monitoring).alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "brokerd.labels" . | nindent 4 }}
    {{- with (.Values.monitoring).labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- .Files.Get "files/alerts.yml" | replace `job="brokerd"` (printf `job="brokerd", namespace=%q, service="%s-admin"` .Release.Namespace $name) | fromYaml | toYaml | nindent 2 }}
{{- end }}
