{{- /*
A section whose keys are all commented out is null, and Helm drops its defaults too. So templates write
(.Values.section).key, and look into config through this: a map without its nulls, as JSON.
*/}}
{{- define "brokerd.filled" -}}
{{- $filled := dict }}
{{- range $key, $value := . }}
{{- if kindIs "map" $value }}
{{- $_ := include "brokerd.filled" $value | fromJson | set $filled $key }}
{{- else if not (kindIs "invalid" $value) }}
{{- $_ := set $filled $key $value }}
{{- end }}
{{- end }}
{{- toJson $filled }}
{{- end }}
{{- define "brokerd.name" -}}
{{- if contains .Chart.Name .Release.Name }}{{ .Release.Name | trunc 50 | trimSuffix "-" }}{{ else }}{{ printf "%s-%s" .Release.Name .Chart.Name | trunc 50 | trimSuffix "-" }}{{ end }}
{{- end }}
{{- define "brokerd.labels" -}}
{{ include "brokerd.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}
{{- define "brokerd.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}
{{- define "brokerd.secret" -}}
{{ .Values.existingSecret | default (include "brokerd.name" .) }}
{{- end }}
{{- define "brokerd.image" -}}
{{ (.Values.image).repository | default "brokerd" }}:{{ (.Values.image).tag | default .Chart.AppVersion }}
{{- end }}
{{- /* The first members, by the names that the headless service gives them. Nodes that come later find the cluster by them. */}}
{{- define "brokerd.initial" -}}
{{- $name := include "brokerd.name" . }}
{{- $list := list }}
{{- range $i := until (int (min 3 .Values.replicas)) }}
{{- $list = append $list (printf "%s-%d.%s-nodes.%s.svc:7672" $name $i $name $.Release.Namespace) }}
{{- end }}
{{- join "," $list }}
{{- end }}
{{- define "brokerd.security" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}
{{- /* helm upgrade --reuse-values has no tls if the release is of an earlier chart. */}}
{{- define "brokerd.tls" -}}
{{ (.Values.tls).secretName | default "" }}
{{- end }}
{{- /* Not empty if HTTP is served by TLS. */}}
{{- define "brokerd.https" -}}
{{ include "brokerd.tls" . | default (dig "http" "tls" "cert" "" (include "brokerd.filled" .Values.config | fromJson)) }}
{{- end }}
{{- /* A key of http.tls, from extraEnv or else from config. It takes a list of the root and the key. */}}
{{- define "brokerd.httpTLS" -}}
{{- $values := (first .).Values }}
{{- $value := dig "http" "tls" (last .) "" (include "brokerd.filled" $values.config | fromJson) }}
{{- range $values.extraEnv }}
{{- if eq .name (print "BROKERD_HTTP_TLS_" (upper (last $))) }}{{ $value = .value | default $value }}{{ end }}
{{- end }}
{{- $value }}
{{- end }}
{{- /* The scheme of port 15672. With http.tls.listen, TLS has a port of its own. */}}
{{- define "brokerd.scheme" -}}
{{ or (empty (include "brokerd.https" .)) (not (empty (include "brokerd.httpTLS" (list . "listen")))) | ternary "HTTP" "HTTPS" }}
{{- end }}
{{- /* What the pods of jobs have in common. */}}
{{- define "brokerd.job" -}}
restartPolicy: Never
securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
imagePullSecrets: {{ (.Values.image).pullSecrets | default list | toJson }}
nodeSelector: {{ .Values.nodeSelector | default dict | toJson }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}
{{- /* The listeners of the protocols that are enabled beside AMQP, as a YAML list. */}}
{{- define "brokerd.listeners" -}}
{{- range list (list "stream" 5552 5551) (list "mqtt" 1883 8883) (list "stomp" 61613 61614) (list "web_amqp" 15678 15677) (list "web_mqtt" 15675 15676) (list "web_stomp" 15674 15673) }}
{{- $section := first . }}
{{- if (index $.Values $section | default dict).enabled }}
- {name: {{ replace "_" "-" $section }}, port: {{ index . 1 }}, variable: BROKERD_{{ upper $section }}_LISTEN}
{{- if include "brokerd.tls" $ }}
- {name: {{ replace "_" "-" $section }}s, port: {{ index . 2 }}, variable: BROKERD_{{ upper $section }}_TLS_LISTEN}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
