{{- $backup := .Values.backup | default dict }}
{{- if $backup.enabled }}
{{- if not .Values.coordinator.enabled }}{{ fail "backup requires coordinator.enabled" }}{{ end }}
{{- if eq (empty $backup.location) (empty $backup.existingClaim) }}{{ fail "set either backup.location or backup.existingClaim" }}{{ end }}
{{- $image := mergeOverwrite (deepCopy .Values.image) (dict "repository" (required "set backup.repository" $backup.repository)) }}
{{- $jobs := dict "region" "--config=/etc/lockstep/config/lockstep.yaml" }}
{{- if .Values.regions }}{{ $_ := set $jobs "arbiter" "--context=/etc/lockstep/config/regions.yaml" }}{{ end }}
{{- $method := $backup.postgresMethod | default "auto" }}
{{- range $kind, $settings := $jobs }}
{{- $copies := and (eq $kind "region") (ne $method "direct") }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "lockstep.name" $ | trunc 37 }}-backup-{{ $kind }}
  labels: {{ include "lockstep.labels" (list $ "backup") }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  {{- if $copies }}
  # A finished pod keeps its volume until its Job is deleted.
  successfulJobsHistoryLimit: 1
  {{- end }}
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: {{ include "lockstep.seconds" $backup.timeout }}
      template:
        metadata:
          labels: {{ include "lockstep.podLabels" (list $ "backup") }}
        spec:
          {{- include "lockstep.pod" $ | nindent 10 }}
          {{- include "lockstep.volumes" $ | nindent 10 }}
            - {name: journal, secret: {secretName: {{ $backup.journalSecret | default $.Values.journal.existingSecret }}}}
            {{- if and $copies (not ($backup.copyStorage).size) }}
            {{- /* No sizeLimit: it does not show as free space, and the kubelet enforces it by eviction. */}}
            - {name: copy, emptyDir: {}}
            {{- else if $copies }}
            - name: copy
              ephemeral:
                volumeClaimTemplate:
                  spec:
                    accessModes: [ReadWriteOnce]
                    {{- with ($backup.copyStorage).className }}
                    storageClassName: {{ quote . }}
                    {{- end }}
                    resources:
                      requests: {storage: {{ quote $backup.copyStorage.size }}}
            {{- end }}
            {{- with $backup.existingClaim }}
            - {name: backups, persistentVolumeClaim: {claimName: {{ . }}}}
            {{- end }}
            {{- with $backup.keysetSecret }}
            - {name: backup-keyset, secret: {secretName: {{ . }}}}
            {{- end }}
          nodeSelector: {{ toJson $.Values.coordinator.nodeSelector }}
          tolerations: {{ toJson $.Values.coordinator.tolerations }}
          restartPolicy: Never
          initContainers:
            {{- include "lockstep.sidecars" $ | nindent 12 }}
          containers:
            - name: backup
              {{- include "lockstep.container" (dict "Values" (dict "image" $image)) | nindent 14 }}
              {{- include "lockstep.mounts" $ | nindent 14 }}
                - {name: journal, mountPath: /etc/lockstep/journal, readOnly: true}
                {{- if $copies }}
                - {name: copy, mountPath: /copy}
                {{- end }}
                {{- if $backup.existingClaim }}
                - {name: backups, mountPath: /backups}
                {{- end }}
                {{- if $backup.keysetSecret }}
                - {name: backup-keyset, mountPath: /etc/lockstep/backup, readOnly: true}
                {{- end }}
              args:
                - backup
                - create
                - {{ $kind }}
                - {{ printf "%s/%s/%s" ($backup.location | default "/backups" | trimSuffix "/") $.Values.region $kind | quote }}
                - --timestamp
                - {{ $settings }}
                {{- if $backup.keysetSecret }}
                - --backup-keyset=/etc/lockstep/backup/keyset.json
                {{- end }}
                {{- if eq $kind "region" }}
                - --postgres-method={{ $method }}
                {{- end }}
                {{- range ternary $backup.extraArgs list (eq $kind "region") }}
                - {{ quote . }}
                {{- end }}
              env:
                - {{ include "lockstep.journalEnv" $ }}
                {{- if $copies }}
                - {name: LOCKSTEP_BACKUP_COPY_DIR, value: /copy}
                {{- end }}
                {{- range $.Values.coordinator.env }}
                - {{ toJson . }}
                {{- end }}
              {{- with $backup.envSecret }}
              envFrom: [{secretRef: {name: {{ . }}}}]
              {{- end }}
              resources: {{ toJson $backup.resources }}
{{- end }}
{{- end }}
