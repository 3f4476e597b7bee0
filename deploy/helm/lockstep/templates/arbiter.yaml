{{- if .Values.arbiter.enabled }}
{{- $name := printf "%s-arbiter" (include "lockstep.name" .) }}
{{- $labels := include "lockstep.labels" (list . "arbiter") }}
{{- $domain := include "lockstep.arbiterDomain" . }}
{{- $members := .Values.arbiter.otherMembers }}
{{- range until (int .Values.arbiter.replicas) }}
{{- $members = append $members (printf "%s-%s-%d=%s-%d.%s:36781" $.Values.region $name . $name . $domain) }}
{{- end }}
{{- if not (has (len $members) (list 1 3 5)) }}
{{- fail (printf "arbiter.replicas and arbiter.otherMembers give %d members; use 3 or 5, or 1 for a test" (len $members)) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  serviceName: {{ $name }}
  # A member starts only together with a majority.
  podManagementPolicy: Parallel
  minReadySeconds: 15
  replicas: {{ .Values.arbiter.replicas }}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ include "lockstep.podLabels" (list . "arbiter") }}
      annotations: {{ toJson .Values.arbiter.podAnnotations }}
    spec:
      {{- include "lockstep.pod" . | nindent 6 }}
      {{- include "lockstep.scheduling" (list . "arbiter") | nindent 6 }}
      volumes:
        - {name: tls, secret: {secretName: {{ include "lockstep.tlsSecret" (list . "arbiter") }}}}
      containers:
        - name: arbiter
          {{- include "lockstep.container" . | nindent 10 }}
          args:
            - arbiter
            - --name={{ .Values.region }}-$(POD_NAME)
            - --data-dir=/data/member
            - --listen-host=0.0.0.0
            - --health-addr=0.0.0.0:36782
            - --client=$(POD_NAME).{{ $domain }}:36780
            - --peer=$(POD_NAME).{{ $domain }}:36781
            - --cluster={{ sortAlpha $members | join "," }}
            - --tls-cert=/etc/lockstep/tls/tls.crt
            - --tls-key=/etc/lockstep/tls/tls.key
            - --tls-ca=/etc/lockstep/tls/ca.crt
            - --tls-member-names=arbiter
            - --strict-access
            {{- range .Values.arbiter.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          ports:
            - {name: client, containerPort: 36780}
            - {name: peer, containerPort: 36781}
            - {name: health, containerPort: 36782}
          livenessProbe:
            httpGet: {path: /healthz, port: health}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: health}
            timeoutSeconds: 3
          resources: {{ toJson .Values.arbiter.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tls, mountPath: /etc/lockstep/tls, readOnly: true}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.arbiter.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.arbiter.storage.size }}}
{{- end }}
