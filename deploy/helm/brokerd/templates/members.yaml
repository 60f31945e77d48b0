{{- $name := include "brokerd.name" . }}
{{- $replicas := int .Values.replicas }}
{{- /* A node that has left is not ready. With 0 replicas the cluster is stopped and keeps its members. */}}
{{- if $replicas }}
{{- $before := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int }}
{{- range $i := untilStep $replicas $before 1 }}
{{- range lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $i) | dig "status" "conditions" list }}
{{- if and (eq .type "Ready") (eq .status "True") }}
{{- fail (printf "%s-%d still has votes and copies of queues. First: kubectl -n %s exec %s-%d -- /usr/bin/brokerctl cluster leave --yes --timeout 1h" $name $i $.Release.Namespace $name $i) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- /* The list depends on replicas. In the template of the pods it would have scaling restart them. */}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-members
  labels: {{- include "brokerd.labels" . | nindent 4 }}
data:
  initial: {{ include "brokerd.initial" . | quote }}
  size: {{ dig "cluster" "target_size" 0 (include "brokerd.filled" .Values.config | fromJson) | max 3 | min $replicas | quote }}
