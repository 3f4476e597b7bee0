# Your application with its sidecar, in one region. See docs/sidecar.md.
# The Secret points-tls has tls.crt, tls.key and ca.crt. The Secret points has the keys db and token.
# The certificate must have the names of both Services.
apiVersion: v1
kind: ConfigMap
metadata:
  name: points
data:
  points.yaml: |
    table: members
    id: id
    account_field: member
    app: http://127.0.0.1:8000
    columns:
      points: {min: 0}
      held: {min: 0}
      redeemed: {}
    conserved:
      points: {columns: [points, held], destroyed_by: [redeem]}
    branches:
      redeem: {payload: [points]}
      award:
        payload: [points]
        confirm: {points: payload.points}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: points
spec:
  replicas: 2
  selector:
    matchLabels: {app: points}
  template:
    metadata:
      labels: {app: points}
    spec:
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: application
          image: registry.example/points:1
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
        - name: sidecar
          image: registry.example/lockstep:1
          command: [/usr/bin/lockstep-participants]
          args:
            - sidecar
            - --config=/etc/sidecar/points.yaml
            - --db-file=/etc/points/db
            - --participant=points
            - --listen=0.0.0.0:36820
            - --tls-cert=/etc/tls/tls.crt
            - --tls-key=/etc/tls/tls.key
            - --tls-client-ca=/etc/tls/ca.crt
            - --allow-coordinator=lockstep,OU=admin
            - --allow-client=points
            - --coordinator-tries
            - --coordinator=lockstep:36790
            - --coordinator-ca=/etc/tls/ca.crt
            - --coordinator-token-file=/etc/points/token
            - --shutdown-delay=5s
          ports:
            - {name: sidecar, containerPort: 36820}
          livenessProbe:
            httpGet: {path: /healthz, port: sidecar, scheme: HTTPS}
          readinessProbe:
            httpGet: {path: /readyz, port: sidecar, scheme: HTTPS}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: file, mountPath: /etc/sidecar}
            - {name: tls, mountPath: /etc/tls}
            - {name: secrets, mountPath: /etc/points}
      volumes:
        - {name: file, configMap: {name: points}}
        - {name: tls, secret: {secretName: points-tls}}
        - {name: secrets, secret: {secretName: points}}
---
# Your clients open and read accounts at this name.
apiVersion: v1
kind: Service
metadata:
  name: points
spec:
  selector: {app: points}
  ports:
    - {name: sidecar, port: 36820}
---
# Register this name. A pod is unready while its application is down, but coordinators still need its sidecar.
apiVersion: v1
kind: Service
metadata:
  name: points-pods
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: points}
  ports:
    - {name: sidecar, port: 36820}
