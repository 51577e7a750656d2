# Without synchronous_commit, PostgreSQL reports a commit before its log is on the disk. One variant passes, and one fails.
name: postgres
question: Does PostgreSQL keep what it has committed through a power cut?
application:
  apply: postgres.yaml
client:
  image: postgres:16
  write: >-
    psql postgres://postgres:experiment@postgres -q
    -c "set client_min_messages = warning; create table if not exists numbers (n int primary key); insert into numbers values ($N)"
  read: psql postgres://postgres:experiment@postgres -At -c 'select n from numbers'
faults:
  - { power: app=postgres, times: 5 }
expect: { lostWrites: 0, outage: 60s }
variants:
  - { name: synchronous, values: { SYNCHRONOUS_COMMIT: 'on' } }
  - { name: asynchronous, values: { SYNCHRONOUS_COMMIT: 'off' } }
