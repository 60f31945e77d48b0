{{- $name := include "brokerd.name" . }}
{{- $pod := include "brokerd.pod" . }}
{{- $checksum := sha256sum $pod }}
{{- include "brokerd.checkRollout" (list . $checksum) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "brokerd.labels" . | nindent 4 }}
  annotations:
    checksum/pod: {{ $checksum | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  podManagementPolicy: Parallel # the first start needs all first members
  selector:
    matchLabels: {{- include "brokerd.selector" . | nindent 6 }}
  template: {{- $pod }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with (.Values.storage).className }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ (.Values.storage).size | default "10Gi" }}}}

{{- define "brokerd.pod" }}
{{- $name := include "brokerd.name" . }}
{{- $tls := include "brokerd.tls" . }}
{{- $scheme := include "brokerd.scheme" . }}
{{- if and (eq $scheme "HTTPS") (eq (include "brokerd.httpTLS" (list . "client_certs") | lower) "require") }}
{{- fail "config.http.tls.client_certs: require would shut out the kubelet's probes, which have no certificate: use request, or give TLS its own port with config.http.tls.listen" }}
{{- end }}
{{- $drain := max 10 (sub .Values.terminationGracePeriodSeconds 20) }}
    metadata:
      labels: {{- include "brokerd.labels" . | nindent 8 }}
      annotations:
        checksum/config: {{ include (print $.Template.BasePath "/config.yaml") . | sha256sum }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      enableServiceLinks: false # variables such as BROKERD_PORT would pass for settings
      {{- with (.Values.image).pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- include "brokerd.placement" . | nindent 6 }}
      {{- if (.Values.zones).fromNode }}
      serviceAccountName: {{ $name }}
      # Kubernetes would fill in this alias, and keep it when a rollback deletes the account.
      serviceAccount: {{ $name }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: brokerd
          image: {{ include "brokerd.image" . }}
          imagePullPolicy: {{ (.Values.image).pullPolicy | default "IfNotPresent" }}
          args: [--config, /etc/brokerd/brokerd.yaml]
          env:
            - name: BROKERD_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if (.Values.zones).fromNode }}
            - name: BROKERD_NODE_KUBERNETES_NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- else if not (dig "node" "zone" "" (include "brokerd.filled" .Values.config | fromJson)) }}
            - name: BROKERD_NODE_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
            - {name: BROKERD_CLUSTER_AUTO_BALANCE, value: {{ dig "cluster" "auto_balance" true (include "brokerd.filled" .Values.config | fromJson) | quote }}}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
            - {name: BROKERD_DATA_DIR, value: /data}
            - {name: BROKERCTL_DATA_DIR, value: /data}
            - {name: BROKERD_AMQP_LISTEN, value: ":5672"}
            - {name: BROKERD_HTTP_LISTEN, value: ":15672"}
            - {name: BROKERD_CLUSTER_LISTEN, value: ":7672"}
            - {name: BROKERD_CLUSTER_ADVERTISE, value: "$(BROKERD_NODE_NAME).{{ $name }}-nodes.{{ .Release.Namespace }}.svc:7672"}
            - name: BROKERD_CLUSTER_INITIAL
              valueFrom: {configMapKeyRef: {name: {{ $name }}-members, key: initial}}
            - name: BROKERD_CLUSTER_TARGET_SIZE
              valueFrom: {configMapKeyRef: {name: {{ $name }}-members, key: size}}
            - {name: BROKERD_CLUSTER_DISCOVER, value: "{{ $name }}-nodes.{{ .Release.Namespace }}.svc:7672"}
            - name: BROKERD_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: {{ include "brokerd.secret" . }}, key: cluster-secret}}
            - {name: BROKERD_DEFAULT_USER, value: {{ .Values.user | quote }}}
            - name: BROKERD_DEFAULT_PASS
              valueFrom: {secretKeyRef: {name: {{ include "brokerd.secret" . }}, key: password}}
            {{- if .Values.definitions }}
            - {name: BROKERD_DEFINITIONS_LOAD, value: /etc/brokerd/definitions.json}
            {{- end }}
            {{- if or (.Values.backup).enabled (.Values.standby).enabled }}
            - {name: BROKERD_ADMIN_LISTEN, value: ":8672"}
            - {name: BROKERD_ADMIN_INSECURE, value: {{ empty $tls | quote }}}
            {{- end }}
            {{- if $tls }}
            - {name: BROKERD_AMQP_TLS_LISTEN, value: ":5671"}
            {{- range list "AMQP" "HTTP" "ADMIN" }}
            - {name: BROKERD_{{ . }}_TLS_CERT, value: /etc/brokerd-tls/tls.crt}
            - {name: BROKERD_{{ . }}_TLS_KEY, value: /etc/brokerd-tls/tls.key}
            {{- end }}
            {{- else if not (include "brokerd.https" .) }}
            - {name: BROKERD_HTTP_INSECURE, value: {{ dig "http" "insecure" true (include "brokerd.filled" .Values.config | fromJson) | quote }}}
            {{- end }}
            {{- range include "brokerd.listeners" . | fromYamlArray }}
            - {name: {{ .variable }}, value: ":{{ .port }}"}
            {{- end }}
          ports:
            - {name: amqp, containerPort: 5672}
            {{- if $tls }}
            - {name: amqps, containerPort: 5671}
            {{- end }}
            {{- range include "brokerd.listeners" . | fromYamlArray }}
            - {name: {{ .name }}, containerPort: {{ .port }}}
            {{- end }}
            - {name: http, containerPort: 15672}
            - {name: cluster, containerPort: 7672}
            {{- if or (.Values.backup).enabled (.Values.standby).enabled }}
            - {name: admin, containerPort: 8672}
            {{- end }}
          startupProbe:
            httpGet: {path: /health/live, port: http, scheme: {{ $scheme }}}
            timeoutSeconds: 4
            periodSeconds: 5
            failureThreshold: 120
          # A node that is cut off is live but not ready, so it keeps its data and gets no new clients. One
          # that hangs is restarted only after a minute, when the other nodes stop waiting for it.
          livenessProbe:
            httpGet: {path: /health/live, port: http, scheme: {{ $scheme }}}
            timeoutSeconds: 4
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: "/health/ready?standby=ok&replicas=whole", port: http, scheme: {{ $scheme }}}
            timeoutSeconds: 4
            periodSeconds: 5
          lifecycle:
            # The node waits until no majority needs it. Kubernetes stops it after the grace period in
            # any case, so the last fifth is for its queues and clients. The next start ends the drain.
            preStop:
              exec: {command: [/usr/bin/brokerctl, nodes, drain, --yes, --wait, "{{ div (mul $drain 4) 5 }}s", --force, --timeout, "{{ $drain }}s"]}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "brokerd.security" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/brokerd, readOnly: true}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/brokerd-tls, readOnly: true}
            {{- end }}
      volumes:
        {{- if $tls }}
        - name: tls
          secret: {secretName: {{ $tls }}}
        {{- end }}
        - name: config
          secret: {secretName: {{ $name }}-config}
{{- end }}
