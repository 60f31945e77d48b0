{{- if not .Values.existingSecret }}
{{- $name := include "brokerd.name" . }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- $former := get $old "cluster-secret" | b64dec }}
{{- $secret := .Values.clusterSecret | default $former | toString }}
{{- $password := .Values.password | default (get $old "password" | b64dec) | toString }}
{{- if not (and $secret $password) }}
{{- /* A cluster answers with a list, even an empty one. Without a cluster there is no answer. */}}
{{- if not (lookup "v1" "Secret" .Release.Namespace "") }}
{{- fail "set existingSecret, or password and clusterSecret: without access to the cluster (helm template, Argo CD) new secrets would be made each time, and nodes would not know each other" }}
{{- end }}
{{- end }}
{{- if and $former (ne $former $secret) (not (dig "cluster" "former_secret" "" (include "brokerd.filled" .Values.config | fromJson))) }}
{{- fail "clusterSecret is not the one that the nodes have: set config.cluster.former_secret to that until all have been restarted" }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "brokerd.labels" . | nindent 4 }}
  annotations: # it belongs to the data in the volumes, which stay as well
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
data:
  cluster-secret: {{ $secret | default (randAlphaNum 48) | b64enc | quote }}
  password: {{ $password | default (randAlphaNum 24) | b64enc | quote }}
{{- end }}
