{{- /* Where the pods of the nodes run. After helm upgrade --reuse-values, newer values are missing. */}}
{{- define "brokerd.placement" -}}
{{- $ours := dict "matchLabels" (include "brokerd.selector" . | fromYaml) }}
{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- if and (ne .Values.antiAffinity "none") (not $affinity.podAntiAffinity) }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $ours }}
{{- $hard := dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) }}
{{- $soft := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) }}
{{- $_ := set $affinity "podAntiAffinity" (eq .Values.antiAffinity "hard" | ternary $hard $soft) }}
{{- end }}
{{- $spread := (.Values.zones).spread | default "soft" }}
{{- if not (has $spread (list "soft" "hard" "none")) }}
{{- fail "zones.spread must be soft, hard or none" }}
{{- end -}}
affinity: {{ toJson $affinity }}
{{- if .Values.topologySpreadConstraints }}
topologySpreadConstraints: {{ toJson .Values.topologySpreadConstraints }}
{{- else if ne $spread "none" }}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: {{ eq $spread "hard" | ternary "DoNotSchedule" "ScheduleAnyway" }}
    labelSelector: {{ toJson $ours }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- end }}
