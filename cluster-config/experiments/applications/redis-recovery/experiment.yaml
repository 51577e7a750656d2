# Before Redis starts, an init container checks its log and writes it back. One power cut does no harm, but a second one
# during that work does, unless the new log replaces the old in one step. One variant passes, and one fails. Antithesis
# found a loss of data in NATS that also needs a failure during recovery (2025); here a script of our own has the mistake.
name: redis-recovery
question: Does Redis keep what it has acknowledged if the power fails again while it recovers?
application:
  apply: redis.yaml
client:
  image: redis:7
  write: test "$(redis-cli -h redis sadd numbers $N)" = 1
  read: redis-cli -h redis smembers numbers
faults:
  - { power: app=redis, times: 2, inRecovery: { power: same } }
expect: { lostWrites: 0 }
variants:
  - { name: rename, values: { NEW_LOG: new.tmp } }
  - { name: in-place, values: { NEW_LOG: $log } }
