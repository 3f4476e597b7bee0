{{- $ports := dict
  "coordinator" (dict "clients" (list 36789 36790) "operators" (list 36788) "regions" (list 36788 36790))
  "payments" (dict "clients" (list 36800) "operators" (list 36800 36810) "regions" (list 36800 36810))
  "arbiter" (dict "operators" (list 36780) "regions" (list 36780 36781)) }}
{{- range $component, $groups := $ports }}
{{- if and $.Values.networkPolicy.enabled (dig $component "enabled" false $.Values.AsMap) }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "lockstep.name" $ }}-{{ $component }}
  labels: {{ include "lockstep.labels" (list $ $component) }}
spec:
  podSelector:
    matchLabels: {{ include "lockstep.labels" (list $ $component) }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: lockstep, app.kubernetes.io/instance: {{ quote $.Release.Name }}}
    {{- if and (eq $component "payments") $.Values.payments.public.enabled }}
    - ports:
        - port: 36820
    {{- end }}
    {{- range $group, $numbers := $groups }}
    {{- /* An empty list of peers would admit everyone. */}}
    {{- with get $.Values.networkPolicy $group }}
    - from: {{ toJson . }}
      ports:
        {{- range $numbers }}
        - port: {{ . }}
        {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}
