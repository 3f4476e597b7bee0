# One coordinator on loopback, with an embedded etcd and SQLite.
# Every key is in /usr/share/lockstep/docs/reference/config.md. Two secured regions: /usr/share/lockstep/deploy/example.
embedded: true
data-dir: /var/lib/lockstep
