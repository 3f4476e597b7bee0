# A coordinator of region west on its first machine; the second differs in the advertised address alone.
region: "west"
regions-file: "/etc/lockstep/regions.yaml"
# The coordinators fail a region over and back. See docs/survive-region.md.
survive: "region"
max-unreplicated-age: 30s
refuse-moved-etcd: true
etcd-endpoints: ["etcd-1.west.example:2379", "etcd-2.west.example:2379", "etcd-3.west.example:2379"]
etcd-ca: "/etc/lockstep/ca.crt"
etcd-cert: "/etc/lockstep/tls.crt"
etcd-key: "/etc/lockstep/tls.key"
journal-url: "postgres://lockstep@journal.west.example:5432/lockstep?sslmode=verify-full"
http-addr: "0.0.0.0:36789"
grpc-addr: "0.0.0.0:36790"
admin-addr: "0.0.0.0:36788"
advertise-grpc: "coordinator-1.west.example:36790"
tls-cert: "/etc/lockstep/tls.crt"
tls-key: "/etc/lockstep/tls.key"
tls-client-ca: "/etc/lockstep/ca.crt"
branch-ca: "/etc/lockstep/ca.crt"
branch-cert: "/etc/lockstep/tls.crt"
branch-key: "/etc/lockstep/tls.key"
tokens: "/etc/lockstep/tokens"
strict-access: true
registered-only: true
tenants: ["payments-east=payments", "payments-west=payments"]
tenant-keys: "shared"
quoted-keys: "unquote"
keyset: "/etc/lockstep/keyset.json"
