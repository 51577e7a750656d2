# Clients write to the primary and read from a standby, which is cut off from it. A commit that does not wait for the
# standby is missing there for a while. One variant passes, and one fails. Jepsen reported stale reads of MariaDB's
# Galera Cluster (2026); here a setting of PostgreSQL gives them.
name: postgres-standby
question: Does a read from the standby show every commit that came before it?
application:
  apply: postgres.yaml
client:
  image: postgres:16
  count: 2
  write: psql -h primary -U postgres -q -c "insert into numbers values ($N)"
  read: psql -h standby -U postgres -At -c 'select n from numbers'
faults:
  - { isolate: role=standby, from: role=primary, for: 3s, times: 2 }
expect: { lostWrites: 0, staleReads: 0 }
variants:
  - { name: remote-apply, values: { SYNCHRONOUS_COMMIT: remote_apply } }
  - { name: local, values: { SYNCHRONOUS_COMMIT: local } }
