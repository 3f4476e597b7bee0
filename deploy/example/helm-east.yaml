# Helm values for region east, released as "lockstep" in namespace east. The arbiter's three members are in east, west and witness.
# This uses one cluster's DNS names. Across clusters, use names that resolve to the pods from every cluster.
# For west, change region and arbiter.otherMembers, and leave out initRegions. For witness, also set coordinator.enabled and payments.enabled to false.
image: {repository: registry.example/lockstep, tag: v1.0.0}
region: east
initRegions: [east, west]
etcd:
  endpoints: ["etcd.east.example:2379"]
journal: {existingSecret: journal, migrationSecret: journal-owner}
certManager:
  enabled: true
  # Whoever may use the issuer can request OU=admin, so it must not be a ClusterIssuer.
  issuerRef: {kind: Issuer, name: lockstep-ca}
coordinator:
  replicas: 2
  config:
    # The coordinators fail a region over and back. See docs/survive-region.md.
    survive: region
    max-unreplicated-age: 30s
    refuse-moved-etcd: true
    # Register each participant with its callers: lockstep participant set payments --tenant payments
    registered-only: true
    tenants: [payments-east=payments, payments-west=payments]
    tenant-keys: shared
    quoted-keys: unquote
payments:
  enabled: true
  databaseSecret: payments
  migrationSecret: payments-owner
  allowPay: [checkout]
  allowRead: [OU=accounting, OU=treasury]
  allowMoney: [OU=treasury]
  allowConfigure: [OU=payments-admin]
arbiter:
  enabled: true
  extraArgs: [--tls-coordinator-names=lockstep, --survive=region]
  otherMembers:
    - west-lockstep-arbiter-0=lockstep-arbiter-0.lockstep-arbiter.west.svc.cluster.local:36781
    - witness-lockstep-arbiter-0=lockstep-arbiter-0.lockstep-arbiter.witness.svc.cluster.local:36781
regions:
  arbiter:
    - lockstep-arbiter-0.lockstep-arbiter.east.svc.cluster.local:36780
    - lockstep-arbiter-0.lockstep-arbiter.west.svc.cluster.local:36780
    - lockstep-arbiter-0.lockstep-arbiter.witness.svc.cluster.local:36780
  regions:
    east:
      grpc: ["lockstep-0.lockstep-pods.east.svc.cluster.local:36790", "lockstep-1.lockstep-pods.east.svc.cluster.local:36790"]
      admin: ["https://lockstep-0.lockstep-pods.east.svc.cluster.local:36788", "https://lockstep-1.lockstep-pods.east.svc.cluster.local:36788"]
      kafka: ["kafka.east.example:9092"]
    west:
      grpc: ["lockstep-0.lockstep-pods.west.svc.cluster.local:36790", "lockstep-1.lockstep-pods.west.svc.cluster.local:36790"]
      admin: ["https://lockstep-0.lockstep-pods.west.svc.cluster.local:36788", "https://lockstep-1.lockstep-pods.west.svc.cluster.local:36788"]
      kafka: ["kafka.west.example:9092"]
serviceMonitor:
  enabled: true
networkPolicy:
  enabled: true
  clients:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: payments}}
  # List your load balancer here and under clients. It checks /region/ready on the admin port.
  operators:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
  regions:
    - namespaceSelector:
        matchExpressions: [{key: kubernetes.io/metadata.name, operator: In, values: [east, west, witness]}]
