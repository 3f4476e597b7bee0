{{- if .Values.coordinator.enabled }}
{{- if not .Values.etcd.endpoints }}{{ fail "set etcd.endpoints" }}{{ end }}
{{- $config := dict "region" .Values.region "etcd-endpoints" .Values.etcd.endpoints "log-json" true "strict-access" true "shutdown-delay" "5s"
  "admin-addr" "0.0.0.0:36788" "http-addr" "0.0.0.0:36789" "grpc-addr" "0.0.0.0:36790"
  "tls-cert" "/etc/lockstep/tls/tls.crt" "tls-key" "/etc/lockstep/tls/tls.key" "tls-client-ca" "/etc/lockstep/tls/ca.crt"
  "branch-cert" "/etc/lockstep/tls/tls.crt" "branch-key" "/etc/lockstep/tls/tls.key" "branch-ca" "/etc/lockstep/tls/ca.crt" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "lockstep.name" . }}
  labels: {{ include "lockstep.labels" (list . "coordinator") }}
data:
  {{- if .Values.regions }}
  {{- $own := get .Values.regions.regions .Values.region | required (printf "regions.regions has no region %s" .Values.region) }}
  {{- $most := ternary .Values.autoscaling.maxReplicas .Values.coordinator.replicas .Values.autoscaling.enabled | int }}
  {{- if lt (len $own.admin) $most }}
  {{- fail (printf "regions.regions.%s.admin must list all %d coordinators" .Values.region $most) }}
  {{- end }}
  {{- $_ := set $config "regions-file" "/etc/lockstep/config/regions.yaml" }}
  {{- $regions := dict }}
  {{- range list "arbiter" "admin" "branch" }}
  {{- $_ := merge $regions (dict (print . "-ca") "/etc/lockstep/tls/ca.crt" (print . "-cert") "/etc/lockstep/tls/tls.crt" (print . "-key") "/etc/lockstep/tls/tls.key") }}
  {{- end }}
  regions.yaml: |
    {{- mergeOverwrite $regions .Values.regions | toYaml | nindent 4 }}
  {{- end }}
  lockstep.yaml: |
    {{- /* toJson writes large numbers without an exponent. */}}
    {{- range $key, $value := mergeOverwrite $config .Values.coordinator.config }}
    {{ $key }}: {{ toJson $value }}
    {{- end }}
{{- end }}
