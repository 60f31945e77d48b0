{{- /* A secret, because settings and definitions may hold passwords. */}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "brokerd.name" . }}-config
  labels: {{- include "brokerd.labels" . | nindent 4 }}
stringData:
  brokerd.yaml: {{ .Values.config | default dict | toYaml | quote }}
  {{- with .Values.definitions }}
  definitions.json: {{ . | quote }}
  {{- end }}
