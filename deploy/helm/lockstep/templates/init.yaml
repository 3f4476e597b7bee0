{{- define "lockstep.initPod" -}}
{{ include "lockstep.pod" . }}
{{ include "lockstep.volumes" . }}
nodeSelector: {{ toJson .Values.coordinator.nodeSelector }}
tolerations: {{ toJson .Values.coordinator.tolerations }}
restartPolicy: OnFailure
containers:
  - name: init
    {{- include "lockstep.container" . | nindent 4 }}
    {{- include "lockstep.mounts" . | nindent 4 }}
    args: [region, init, --once, /etc/lockstep/config/lockstep.yaml, --context, /etc/lockstep/config/regions.yaml, --timeout, 1m, --regions, {{ join "," .Values.initRegions | quote }}]
    env: {{ toJson .Values.coordinator.env }}
    resources:
      requests: {cpu: 50m, memory: 64Mi}
{{- end }}

{{- if .Values.initRegions }}
{{- if not (and .Values.regions .Values.coordinator.enabled) }}{{ fail "initRegions requires regions and coordinator.enabled" }}{{ end }}
{{- $pod := include "lockstep.initPod" . }}
# This is not a hook. A pre-install hook would wait for the arbiter, and a post-install hook for coordinators that need the Job.
# A Job cannot be changed, so its name contains a hash. With --once, the Job of an upgrade changes nothing.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "lockstep.name" . }}-init-{{ print $pod .Values.podLabels | sha256sum | trunc 8 }}
  labels: {{ include "lockstep.labels" (list . "init") }}
spec:
  backoffLimit: 20
  template:
    metadata:
      labels: {{ include "lockstep.podLabels" (list . "init") }}
    spec:
      {{- $pod | nindent 6 }}
{{- end }}
