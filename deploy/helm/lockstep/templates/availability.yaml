{{- $name := include "lockstep.name" . }}
{{- range list "coordinator" "arbiter" "payments" }}
{{- if and $.Values.podDisruptionBudget.enabled (dig . "enabled" false $.Values.AsMap) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-{{ . }}
  labels: {{ include "lockstep.labels" (list $ .) }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "lockstep.labels" (list $ .) }}
{{- end }}
{{- end }}
{{- if and .Values.autoscaling.enabled .Values.coordinator.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  labels: {{ include "lockstep.labels" (list . "coordinator") }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: {{ $name }}}
  minReplicas: {{ .Values.autoscaling.minReplicas }}
  maxReplicas: {{ .Values.autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ .Values.autoscaling.targetCPUUtilization }}}
  behavior:
    # Each change moves slots between coordinators.
    scaleDown:
      stabilizationWindowSeconds: 600
      policies: [{type: Pods, value: 1, periodSeconds: 120}]
{{- end }}
