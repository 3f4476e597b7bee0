# Where everything is: for the coordinators (--regions-file) and for the operators' command line (--context). The two
# regions' machines reach one another by these names. The arbiter has its third member in a place of its own.
# Each machine, the operators' too, has the CA and a certificate of its own under the same names: docs/infrastructure.md says which.
arbiter: [arbiter-1.east.example:36780, arbiter-2.west.example:36780, arbiter-3.witness.example:36780]
arbiter-ca: /etc/lockstep/ca.crt
arbiter-cert: /etc/lockstep/tls.crt
arbiter-key: /etc/lockstep/tls.key
# For the command line alone: how it asks admin addresses and participants with https://. Coordinators have settings of their own.
admin-ca: /etc/lockstep/ca.crt
admin-cert: /etc/lockstep/tls.crt
admin-key: /etc/lockstep/tls.key
branch-ca: /etc/lockstep/ca.crt
branch-cert: /etc/lockstep/tls.crt
branch-key: /etc/lockstep/tls.key
keyset: /etc/lockstep/keyset.json
partitions: 8
regions:
  east:
    grpc: [coordinator-1.east.example:36790, coordinator-2.east.example:36790]
    admin: ["https://coordinator-1.east.example:36788", "https://coordinator-2.east.example:36788"]
    kafka: [kafka-1.east.example:9093, kafka-2.east.example:9093, kafka-3.east.example:9093]
    kafka-ca: /etc/lockstep/kafka-ca.pem
  west:
    grpc: [coordinator-1.west.example:36790, coordinator-2.west.example:36790]
    admin: ["https://coordinator-1.west.example:36788", "https://coordinator-2.west.example:36788"]
    kafka: [kafka-1.west.example:9093, kafka-2.west.example:9093, kafka-3.west.example:9093]
    kafka-ca: /etc/lockstep/kafka-ca.pem
