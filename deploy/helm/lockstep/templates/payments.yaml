{{- if (.Values.payments).enabled }}
{{- if not (and .Values.regions .Values.coordinator.enabled) }}{{ fail "payments.enabled requires regions and coordinator.enabled" }}{{ end }}
{{- $name := include "lockstep.name" . }}
{{- $labels := include "lockstep.labels" (list . "payments") }}
{{- $values := .Values.payments }}
{{- $public := $values.public }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-payments
  labels: {{ $labels }}
spec:
  replicas: {{ $values.replicas }}
  minReadySeconds: 5
  # One extra pod during a rollout is part of the connection budget.
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ include "lockstep.podLabels" (list . "payments") }}
      annotations: {{ merge (dict "checksum/regions" (toJson .Values.regions | sha256sum)) $values.podAnnotations | toJson }}
    spec:
      {{- include "lockstep.pod" . | nindent 6 }}
      {{- include "lockstep.scheduling" (list . "payments") | nindent 6 }}
      {{- include "lockstep.volumesOf" (list . "payments") | nindent 6 }}
        - {name: database, secret: {secretName: {{ required "set payments.databaseSecret" $values.databaseSecret }}}}
        {{- if $public.enabled }}
        - {name: public-tls, secret: {secretName: {{ required "set payments.public.tlsSecret" $public.tlsSecret }}}}
        {{- end }}
        {{- with $values.signingKeySecret }}
        - {name: signing, secret: {secretName: {{ . }}}}
        {{- else }}{{ if $public.enabled }}{{ fail "payments.public.enabled requires payments.signingKeySecret" }}{{ end }}
        {{- end }}
        {{- with $public.channelsSecret }}
        {{- if not $public.enabled }}{{ fail "payments.public.channelsSecret requires payments.public.enabled" }}{{ end }}
        - {name: channels, secret: {secretName: {{ . }}}}
        {{- end }}
        {{- with $values.keysetSecret }}
        - {name: card-keyset, secret: {secretName: {{ . }}}}
        {{- end }}
      terminationGracePeriodSeconds: {{ add (include "lockstep.seconds" $values.shutdownDelay) (include "lockstep.seconds" $values.drainLimit) 20 }}
      initContainers:
        {{- include "lockstep.sidecars" . | nindent 8 }}
      {{- with $values.migrationSecret }}
        - name: migrate
          {{- include "lockstep.container" $ | nindent 10 }}
          {{- include "lockstep.mountsOf" (list $ "payments") | nindent 10 }}
          command: [/usr/bin/lockstep-participants]
          args: [migrate, payments]
          env:
            - {name: LOCKSTEP_PARTICIPANTS_DB, valueFrom: {secretKeyRef: {name: {{ . }}, key: url}}}
          resources: {{ toJson $values.resources }}
      {{- end }}
      containers:
        - name: payments
          {{- include "lockstep.container" . | nindent 10 }}
          {{- include "lockstep.mountsOf" (list . "payments") | nindent 10 }}
            - {name: database, mountPath: /etc/lockstep/database, readOnly: true}
            {{- if $public.enabled }}
            - {name: public-tls, mountPath: /etc/lockstep/public-tls, readOnly: true}
            {{- end }}
            {{- if $values.signingKeySecret }}
            - {name: signing, mountPath: /etc/lockstep/signing, readOnly: true}
            {{- end }}
            {{- if $public.channelsSecret }}
            - {name: channels, mountPath: /etc/lockstep/channels, readOnly: true}
            {{- end }}
            {{- if $values.keysetSecret }}
            - {name: card-keyset, mountPath: /etc/lockstep/card-keyset, readOnly: true}
            {{- end }}
          command: [/usr/bin/lockstep-participants]
          args:
            - payments
            {{- $hasOwnDatabase := regexMatch `"--db[="]|"LOCKSTEP_PARTICIPANTS_DB"` (toJson $values) }}
            {{- if not $hasOwnDatabase }}
            - --db-file=/etc/lockstep/database/url
            {{- end }}
            - --listen=0.0.0.0:36800
            - --gateway-listen=0.0.0.0:36810
            - --tls-cert=/etc/lockstep/tls/tls.crt
            - --tls-key=/etc/lockstep/tls/tls.key
            - --tls-client-ca=/etc/lockstep/tls/ca.crt
            {{- range $values.allowCoordinators }}
            - {{ print "--allow-coordinator=" . | quote }}
            {{- end }}
            {{- range $values.allowClients }}
            - {{ print "--allow-client=" . | quote }}
            {{- end }}
            {{- range $values.allowPay }}
            - {{ print "--allow-pay=" . | quote }}
            {{- end }}
            {{- range $values.allowRead }}
            - {{ print "--allow-read=" . | quote }}
            {{- end }}
            {{- range $values.allowMoney }}
            - {{ print "--allow-money=" . | quote }}
            {{- end }}
            {{- range $values.allowConfigure }}
            - {{ print "--allow-configure=" . | quote }}
            {{- end }}
            - --allow-monitor=OU=viewer
            - --coordinator={{ $name }}.{{ include "lockstep.domain" . }}:36790
            - --coordinator-ca=/etc/lockstep/tls/ca.crt
            - --coordinator-cert=/etc/lockstep/tls/tls.crt
            - --coordinator-key=/etc/lockstep/tls/tls.key
            - --region={{ .Values.region }}
            - --regions-file=/etc/lockstep/config/regions.yaml
            - --db-connections={{ $values.dbConnections }}
            - --shutdown-delay={{ $values.shutdownDelay }}
            - --drain-limit={{ $values.drainLimit }}
            {{- if $values.signingKeySecret }}
            - --signing-key=/etc/lockstep/signing/key.pem
            {{- end }}
            {{- if $public.enabled }}
            - --public-listen=0.0.0.0:36820
            - --public-cert=/etc/lockstep/public-tls/tls.crt
            - --public-key=/etc/lockstep/public-tls/tls.key
            {{- end }}
            {{- if $public.channelsSecret }}
            - --channels=/etc/lockstep/channels/channels.yaml
            {{- end }}
            {{- if $values.keysetSecret }}
            - --keyset=/etc/lockstep/card-keyset/keyset.json
            {{- end }}
            {{- range $values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env: {{ toJson $values.env }}
          ports:
            - {name: api, containerPort: 36800}
            - {name: gateway, containerPort: 36810}
            {{- if $public.enabled }}
            - {name: public, containerPort: 36820}
            {{- end }}
          # The service listens only after it has opened its database, and migrated it if it may.
          startupProbe:
            httpGet: {path: /healthz, port: api, scheme: HTTPS}
            periodSeconds: 3
            failureThreshold: 200
          livenessProbe:
            httpGet: {path: /healthz, port: api, scheme: HTTPS}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: api, scheme: HTTPS}
            timeoutSeconds: 3
            periodSeconds: 3
          resources: {{ toJson $values.resources }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-payments
  labels: {{ $labels }}
  annotations: {{ toJson $values.service.annotations }}
spec:
  type: {{ $values.service.type }}
  selector: {{ $labels }}
  ports:
    - {name: api, port: 36800}
---
# Coordinators call this name. They must reach unready pods too, to register the service and to recover its database.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-payments-pods
  labels: {{ $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - {name: participant, port: 36800}
    - {name: gateway, port: 36810}
{{- if $public.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-payments-public
  labels: {{ $labels }}
  annotations: {{ toJson $public.service.annotations }}
spec:
  type: {{ $public.service.type }}
  selector: {{ $labels }}
  ports:
    - {name: public, port: 443, targetPort: public}
{{- end }}
{{- end }}
