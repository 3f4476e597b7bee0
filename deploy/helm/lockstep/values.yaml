# One release is one region, or a witness with only an arbiter member. See docs/install.md.
image:
  # Required. Push the image from make dist to your registry.
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

region: local
clusterDomain: cluster.local

# The regions file, the same in every release. Leave it empty for a single region.
# The chart adds the paths of its certificates. List every coordinator under grpc and admin.
regions: {}
# In one release, list the regions to run lockstep region init as a Job. It never changes an existing deployment.
initRegions: []

etcd:
  # Required for coordinators. Set etcd-ca, etcd-user and the like in coordinator.config.
  endpoints: []

journal:
  # Required for coordinators: a Secret whose key url is postgres://… or mysql://….
  existingSecret: ""
  # A Secret with the owner's url, if that user may not create tables. Only an init container gets it.
  migrationSecret: ""
  # For several databases, list one key for each. Both Secrets and backup.journalSecret need every key.
  # The order is permanent; see docs/scaling.md.
  urlKeys: [url]

# Certificates come from cert-manager, or from the existing Secrets named below, each with tls.crt, tls.key and ca.crt.
# Use one CA for all regions.
certManager:
  enabled: false
  # Use a namespaced Issuer, or an approval policy: whoever may use the issuer can request OU=admin.
  issuerRef: {}
  # Names under which clients and other regions reach the pods.
  extraDnsNames: []

# Secrets to mount in coordinators and the Job at /etc/lockstep/secrets/NAME: tokens, keysets, passwords and CAs.
secretMounts: []

# For every pod, such as for workload identity. The chart does not create the account.
serviceAccountName: ""
podLabels: {}
# Containers beside coordinators, the payment service and backups, such as a database proxy. They need Kubernetes 1.29.
sidecars: []

# CronJobs that back up the region and the arbiter. See docs/backup.md.
backup:
  enabled: false
  # Required: the image from deploy/Dockerfile's target "backup", pushed with image.tag.
  repository: ""
  schedule: "17 */6 * * *"
  timeout: 5h
  # Either s3://BUCKET/PREFIX, or a PersistentVolumeClaim.
  location: ""
  existingClaim: ""
  # A Secret of variables: LOCKSTEP_PARTICIPANT_DB, AWS_ENDPOINT_URL_S3, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  envSecret: ""
  # A Secret whose keyset.json encrypts the backups.
  keysetSecret: ""
  # A Secret with a direct url, if journal.existingSecret leads to a pooler.
  journalSecret: ""
  # copy dumps a physical copy, which does not slow payments down. It needs a user with REPLICATION, and room in copyStorage.
  # direct runs pg_dump on the server. auto is copy, and falls back to direct with a warning.
  postgresMethod: auto
  # The volume that each run gets for the copy, unless postgresMethod is direct. Give it 1.5 times the size of the largest server.
  # keysetSecret does not encrypt the copy, so choose a class that encrypts. "" is the cluster's default class.
  copyStorage:
    # "" claims no volume, and uses the node's disk.
    size: ""
    className: ""
  # For lockstep backup create region.
  extraArgs: []
  resources:
    requests: {cpu: 250m, memory: 1Gi}

coordinator:
  enabled: true
  replicas: 3
  # CommonName lockstep in all regions, OU=operator, for server and client authentication.
  tlsSecret: ""
  # Any keys of docs/reference/config.md. They override the chart's.
  # Set tenants and registered-only, and participant-tenants for a single region (docs/access.md).
  config: {}
  env: []
  resources:
    requests: {cpu: "1", memory: 1536Mi}
    limits: {memory: 2Gi}
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}
  service:
    type: ClusterIP
    annotations: {}

# The payment service. Register it after the first start; see docs/install.md.
payments:
  enabled: false
  replicas: 2
  # Required: a Secret whose key url is postgres://… or mysql://…. Each region needs its own database.
  databaseSecret: ""
  # A Secret with the owner's url, if that user may not create tables. Only an init container gets it.
  migrationSecret: ""
  # For each pod. The database must allow this many for one more than replicas, because a rollout adds a pod.
  dbConnections: 24
  # CommonName payments-REGION, OU=application, for server and client authentication. Map it to one tenant in coordinator.config.
  tlsSecret: ""
  # Certificates that may call the participants.
  allowCoordinators: [lockstep, OU=admin]
  # The holders of each right at the API; see docs/access.md.
  allowPay: []
  allowRead: []
  allowMoney: []
  allowConfigure: []
  # Certificates with all four rights. The service warns about them.
  allowClients: []
  # A Secret whose keyset.json encrypts card tokens. Use the same keyset in every region.
  keysetSecret: ""
  # A Secret whose key.pem signs messages and notifications. Use the same key in every region.
  signingKeySecret: ""
  # The address for merchants and channel callbacks.
  public:
    enabled: false
    # A Secret with tls.crt and tls.key.
    tlsSecret: ""
    # A Secret with channels.yaml, the key files that it names, and each channel's recon-NAME.yaml.
    channelsSecret: ""
    service:
      type: ClusterIP
      annotations: {}
  # After SIGTERM a pod serves for shutdownDelay, and then finishes its requests within drainLimit.
  shutdownDelay: 5s
  drainLimit: 10s
  # Secrets to mount at /etc/lockstep/secrets/NAME, such as Kafka's password or the database's CA.
  secretMounts: []
  extraArgs: []
  env: []
  resources:
    requests: {cpu: "1", memory: 768Mi}
    limits: {memory: 1Gi}
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}
  service:
    type: ClusterIP
    annotations: {}

arbiter:
  enabled: false
  # Members in this release. With otherMembers there must be 3 or 5, or 1 for a test. Fixed after the first start.
  replicas: 1
  # Members in other releases, as REGION-POD=HOST:36781.
  otherMembers: []
  # A member's address is POD.DOMAIN. The default is the headless Service's domain.
  domain: ""
  # CommonName arbiter, with each member's exact DNS name, for server and client authentication.
  tlsSecret: ""
  # In new deployments, add --tls-coordinator-names=lockstep, so that only admins administer the deployment.
  extraArgs: []
  storage:
    size: 10Gi
    className: ""
  resources:
    requests: {cpu: 250m, memory: 512Mi}
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}

autoscaling:
  enabled: false
  minReplicas: 3
  maxReplicas: 6
  targetCPUUtilization: 70

podDisruptionBudget:
  enabled: true

topologySpread:
  keys: [topology.kubernetes.io/zone, kubernetes.io/hostname]
  whenUnsatisfiable: ScheduleAnyway

# Restricts ingress. The release's own pods always reach each other. Each list holds NetworkPolicy peers.
networkPolicy:
  enabled: false
  clients: [] # DTM's HTTP and gRPC, and the payment API
  operators: [] # admin address, arbiter and the payment service; include Prometheus
  regions: [] # other regions: gRPC, admin address, arbiter and the payment service

serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
  # A client certificate with OU=viewer.
  tlsSecret: ""
