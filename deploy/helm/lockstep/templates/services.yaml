{{- $name := include "lockstep.name" . }}
{{- if .Values.coordinator.enabled }}
{{- $labels := include "lockstep.labels" (list . "coordinator") }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
  annotations: {{ toJson .Values.coordinator.service.annotations }}
spec:
  type: {{ .Values.coordinator.service.type }}
  selector: {{ $labels }}
  ports:
    - {name: http, port: 36789}
    - {name: grpc, port: 36790}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-pods
  labels: {{ $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - {name: admin, port: 36788}
    - {name: grpc, port: 36790}
{{- end }}
{{- if .Values.arbiter.enabled }}
{{- $labels := include "lockstep.labels" (list . "arbiter") }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-arbiter
  labels: {{ $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - {name: client, port: 36780}
    - {name: peer, port: 36781}
{{- end }}
