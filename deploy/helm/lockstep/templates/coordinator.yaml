{{- if .Values.coordinator.enabled }}
{{- $name := include "lockstep.name" . }}
{{- $labels := include "lockstep.labels" (list . "coordinator") }}
# Coordinators have no disks. They are a StatefulSet because the regions file lists each by name.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  serviceName: {{ $name }}-pods
  podManagementPolicy: Parallel
  minReadySeconds: 5
  {{- if not .Values.autoscaling.enabled }}
  replicas: {{ .Values.coordinator.replicas }}
  {{- end }}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ include "lockstep.podLabels" (list . "coordinator") }}
      annotations: {{ merge (dict "checksum/config" (include (print .Template.BasePath "/config.yaml") . | sha256sum)) .Values.coordinator.podAnnotations | toJson }}
    spec:
      {{- include "lockstep.pod" . | nindent 6 }}
      {{- include "lockstep.scheduling" (list . "coordinator") | nindent 6 }}
      {{- include "lockstep.volumes" . | nindent 6 }}
        - {name: journal, secret: {secretName: {{ required "set journal.existingSecret" .Values.journal.existingSecret }}}}
      {{- $delay := include "lockstep.seconds" (dig "shutdown-delay" "5s" .Values.coordinator.config) }}
      {{- $drain := include "lockstep.seconds" (dig "drain-timeout" "10s" .Values.coordinator.config) }}
      terminationGracePeriodSeconds: {{ add $delay $drain 20 }}
      initContainers:
        {{- include "lockstep.sidecars" . | nindent 8 }}
      {{- if .Values.journal.migrationSecret }}
      {{- range $i, $key := .Values.journal.urlKeys | default (list "url") }}
        - name: migrate{{ if $i }}-{{ $i }}{{ end }}
          {{- include "lockstep.container" $ | nindent 10 }}
          {{- include "lockstep.mounts" $ | nindent 10 }}
          args: [migrate]
          env:
            - {name: LOCKSTEP_JOURNAL_URL, valueFrom: {secretKeyRef: {name: {{ $.Values.journal.migrationSecret }}, key: {{ quote $key }}}}}
          resources: {{ toJson $.Values.coordinator.resources }}
      {{- end }}
      {{- end }}
      containers:
        - name: coordinator
          {{- include "lockstep.container" . | nindent 10 }}
          {{- include "lockstep.mounts" . | nindent 10 }}
            - {name: journal, mountPath: /etc/lockstep/journal, readOnly: true}
          args: [serve, --config, /etc/lockstep/config/lockstep.yaml, --advertise-grpc, "$(POD_IP):36790"]
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {{ include "lockstep.journalEnv" . }}
            {{- if ((.Values.coordinator.resources).limits).memory }}
            - {name: LOCKSTEP_CONTAINER_MEMORY, valueFrom: {resourceFieldRef: {resource: limits.memory}}}
            {{- end }}
            {{- range .Values.coordinator.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: admin, containerPort: 36788}
            - {name: http, containerPort: 36789}
            - {name: grpc, containerPort: 36790}
          livenessProbe:
            httpGet: {path: /healthz, port: admin, scheme: HTTPS}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: admin, scheme: HTTPS}
            timeoutSeconds: 3
            periodSeconds: 3
          resources: {{ toJson .Values.coordinator.resources }}
{{- end }}
