{{- define "lockstep.name" -}}
{{ ternary .Release.Name (printf "%s-lockstep" .Release.Name) (contains "lockstep" .Release.Name) | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- define "lockstep.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "lockstep.arbiterDomain" -}}
{{ .Values.arbiter.domain | default (printf "%s-arbiter.%s" (include "lockstep.name" .) (include "lockstep.domain" .)) }}
{{- end }}

{{/* The next four take (list $ COMPONENT). */}}
{{- define "lockstep.labels" -}}
{{ dict "app.kubernetes.io/name" "lockstep" "app.kubernetes.io/instance" (first .).Release.Name "app.kubernetes.io/component" (last .) | toJson }}
{{- end }}

{{- define "lockstep.podLabels" -}}
{{ merge (include "lockstep.labels" . | fromJson) ((first .).Values.podLabels | default dict) | toJson }}
{{- end }}

{{- define "lockstep.tlsSecret" -}}
{{- $ := first . }}
{{- $existing := (get $.Values (last .)).tlsSecret }}
{{- if $existing }}{{ $existing }}
{{- else if $.Values.certManager.enabled }}{{ include "lockstep.name" $ }}-{{ lower (last .) }}-tls
{{- else }}{{ fail (printf "set %s.tlsSecret or certManager.enabled" (last .)) }}
{{- end }}
{{- end }}

{{- define "lockstep.scheduling" -}}
{{- $ := first . }}
{{- $component := last . -}}
nodeSelector: {{ toJson (get $.Values $component).nodeSelector }}
tolerations: {{ toJson (get $.Values $component).tolerations }}
topologySpreadConstraints:
  {{- range $.Values.topologySpread.keys }}
  - maxSkew: 1
    topologyKey: {{ . }}
    whenUnsatisfiable: {{ $.Values.topologySpread.whenUnsatisfiable }}
    labelSelector:
      matchLabels: {{ include "lockstep.labels" (list $ $component) }}
  {{- end }}
{{- end }}

{{- define "lockstep.pod" -}}
{{- with .Values.serviceAccountName -}}
serviceAccountName: {{ quote . }}
{{ end -}}
automountServiceAccountToken: false
{{- /* Service links would add LOCKSTEP_* variables, which are settings. */}}
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "lockstep.container" -}}
image: "{{ required "set image.repository" .Values.image.repository }}:{{ required "set image.tag" .Values.image.tag }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "lockstep.mounts" -}}
{{ include "lockstep.mountsOf" (list . "coordinator") }}
{{- end }}

{{- define "lockstep.mountsOf" -}}
volumeMounts:
  - {name: config, mountPath: /etc/lockstep/config, readOnly: true}
  - {name: tls, mountPath: /etc/lockstep/tls, readOnly: true}
  - {name: tmp, mountPath: /tmp}
  {{- range $i, $name := include "lockstep.secretMountsOf" . | fromJsonArray }}
  - {name: secret-{{ $i }}, mountPath: /etc/lockstep/secrets/{{ $name }}, readOnly: true}
  {{- end }}
{{- end }}

{{- define "lockstep.volumes" -}}
{{ include "lockstep.volumesOf" (list . "coordinator") }}
{{- end }}

{{/* The payment service gets none of the coordinators' secretMounts, which may have their keyset. */}}
{{- define "lockstep.secretMountsOf" -}}
{{ if eq (last .) "payments" }}{{ toJson (first .).Values.payments.secretMounts }}{{ else }}{{ toJson (first .).Values.secretMounts }}{{ end }}
{{- end }}

{{- define "lockstep.volumesOf" -}}
{{- $ := first . -}}
volumes:
  - {name: config, configMap: {name: {{ include "lockstep.name" $ }}}}
  - {name: tls, secret: {secretName: {{ include "lockstep.tlsSecret" . }}}}
  - {name: tmp, emptyDir: {}}
  {{- range $i, $name := include "lockstep.secretMountsOf" . | fromJsonArray }}
  - {name: secret-{{ $i }}, secret: {secretName: {{ $name }}}}
  {{- end }}
{{- end }}

{{/* Containers that run beside one that uses the journal. They start before it and do not keep a Job from finishing. */}}
{{- define "lockstep.sidecars" -}}
{{- range .Values.sidecars }}
- {{ merge (dict "restartPolicy" "Always") . | toJson }}
{{- end }}
{{- end }}

{{/* The whole seconds in a Go duration. */}}
{{- define "lockstep.seconds" -}}
{{ toDate "2006-01-02T15:04:05Z07:00" "1970-01-01T00:00:00Z" | mustDateModify (toString .) | unixEpoch }}
{{- end }}

{{/* The variable that names the files of the journal's Secret. An upgrade with --reuse-values may have no urlKeys. */}}
{{- define "lockstep.journalEnv" -}}
{{- $files := list }}
{{- range .Values.journal.urlKeys | default (list "url") }}{{ $files = append $files (print "/etc/lockstep/journal/" .) }}{{ end -}}
{name: {{ ternary "LOCKSTEP_JOURNAL_URL_FILE" "LOCKSTEP_JOURNAL_DATABASE_FILES" (eq (len $files) 1) }}, value: {{ join "," $files | quote }}}
{{- end }}
