{{- $name := include "brokerd.name" . }}
{{- $type := (.Values.service).type | default "ClusterIP" }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "brokerd.labels" . | nindent 4 }}
  {{- with (.Values.service).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $type }}
  selector: {{- include "brokerd.selector" . | nindent 4 }}
  ports:
    - {name: amqp, port: 5672, targetPort: amqp}
    {{- if include "brokerd.tls" . }}
    - {name: amqps, port: 5671, targetPort: amqps}
    {{- end }}
    {{- range include "brokerd.listeners" . | fromYamlArray }}
    - {name: {{ .name }}, port: {{ .port }}, targetPort: {{ .name }}}
    {{- end }}
    {{- if or (eq $type "ClusterIP") (eq (include "brokerd.scheme" .) "HTTPS") (dig "http" "insecure" false (include "brokerd.filled" .Values.config | fromJson)) }}
    - {name: http, port: 15672, targetPort: http}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-admin
  labels:
    {{- include "brokerd.labels" . | nindent 4 }}
    app.kubernetes.io/component: admin
spec:
  type: ClusterIP # without TLS these ports take passwords in plain text
  selector: {{- include "brokerd.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 15672, targetPort: http}
    {{- if or (.Values.backup).enabled (.Values.standby).enabled }}
    - {name: admin, port: 8672, targetPort: admin}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "brokerd.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other before they are ready
  selector: {{- include "brokerd.selector" . | nindent 4 }}
  ports:
    - {name: cluster, port: 7672, targetPort: cluster}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "brokerd.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "brokerd.selector" . | nindent 6 }}
