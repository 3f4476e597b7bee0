{{- if and .Values.serviceMonitor.enabled .Values.coordinator.enabled }}
{{- $labels := include "lockstep.labels" (list . "coordinator") }}
{{- $secret := include "lockstep.tlsSecret" (list . "serviceMonitor") }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "lockstep.name" . }}
  labels: {{ merge (fromJson $labels) .Values.serviceMonitor.labels | toJson }}
spec:
  selector:
    matchLabels: {{ $labels }}
  endpoints:
    - port: admin
      scheme: https
      interval: {{ .Values.serviceMonitor.interval }}
      tlsConfig:
        serverName: {{ include "lockstep.name" . }}.{{ include "lockstep.domain" . }}
        ca: {secret: {name: {{ $secret }}, key: ca.crt}}
        cert: {secret: {name: {{ $secret }}, key: tls.crt}}
        keySecret: {name: {{ $secret }}, key: tls.key}
      # The alert rules and dashboards use these labels.
      relabelings:
        - {action: replace, targetLabel: job, replacement: lockstep}
        - {action: replace, targetLabel: region, replacement: {{ quote .Values.region }}}
{{- end }}
{{- if and .Values.serviceMonitor.enabled (.Values.payments).enabled }}
{{- $labels := include "lockstep.labels" (list . "payments") }}
{{- $secret := include "lockstep.tlsSecret" (list . "serviceMonitor") }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "lockstep.name" . }}-payments
  labels: {{ merge (fromJson $labels) .Values.serviceMonitor.labels | toJson }}
spec:
  selector:
    matchLabels: {{ $labels }}
  endpoints:
    - port: participant
      scheme: https
      interval: {{ .Values.serviceMonitor.interval }}
      tlsConfig:
        serverName: {{ include "lockstep.name" . }}-payments.{{ include "lockstep.domain" . }}
        ca: {secret: {name: {{ $secret }}, key: ca.crt}}
        cert: {secret: {name: {{ $secret }}, key: tls.crt}}
        keySecret: {name: {{ $secret }}, key: tls.key}
      relabelings:
        - {action: replace, targetLabel: job, replacement: lockstep-payments}
        - {action: replace, targetLabel: region, replacement: {{ quote .Values.region }}}
{{- end }}
