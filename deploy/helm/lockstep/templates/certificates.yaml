{{- if .Values.certManager.enabled }}
{{- if not .Values.certManager.issuerRef }}{{ fail "set certManager.issuerRef" }}{{ end }}
{{- $name := include "lockstep.name" . }}
{{- $domain := include "lockstep.domain" . }}
{{- $extra := .Values.certManager.extraDnsNames }}
{{- /* etcd matches a wildcard only by reverse DNS, which other clusters' pods do not have. */}}
{{- $members := list }}
{{- range until (int .Values.arbiter.replicas) }}
{{- $members = append $members (printf "%s-arbiter-%d.%s" $name . (include "lockstep.arbiterDomain" $)) }}
{{- end }}
{{- $certificates := dict
  "coordinator" (dict "name" "lockstep" "role" "operator" "dns" (concat (list $name (printf "%s.%s" $name $domain) (printf "*.%s-pods.%s" $name $domain)) $extra))
  "payments" (dict "name" (print "payments-" .Values.region) "role" "application" "dns" (concat (list (print $name "-payments") (printf "%s-payments.%s" $name $domain) (printf "%s-payments-pods.%s" $name $domain)) $extra))
  "arbiter" (dict "name" "arbiter" "dns" (concat $members $extra))
  "serviceMonitor" (dict "name" "prometheus" "role" "viewer") }}
{{- range $component, $c := $certificates }}
{{- if and (dig $component "enabled" false $.Values.AsMap) (not (get $.Values $component).tlsSecret) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ lower $component }}
  labels: {{ include "lockstep.labels" (list $ $component) }}
spec:
  secretName: {{ include "lockstep.tlsSecret" (list $ $component) }}
  issuerRef: {{ toJson $.Values.certManager.issuerRef }}
  commonName: {{ $c.name }}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  {{- with $c.role }}
  subject: {organizationalUnits: [{{ . }}]}
  {{- end }}
  {{- with $c.dns }}
  dnsNames: {{ toJson . }}
  {{- end }}
  usages: [digital signature, client auth{{ if $c.dns }}, server auth{{ end }}]
{{- end }}
{{- end }}
{{- end }}
