# One replica is cut off and falls behind. Then the two other servers stop answering, and the sentinel promotes the one
# that is left. Neither fault alone loses a write. One variant passes, and one fails. CloudNativePG's issue 1688 describes
# failures in such an order; here it is Redis, whose client waits for one of two replicas, or for both.
name: redis-failover
question: Can a replica that is behind be promoted, so that acknowledged writes are lost?
application:
  apply: redis.yaml
client:
  image: redis:7
  write: |
    primary=$(redis-cli -h sentinel -p 26379 sentinel get-master-addr-by-name main | head -n 1)
    set -- $(printf 'SADD numbers %s\nWAIT %s 500\n' $N $REPLICAS | redis-cli -h "$primary")
    echo "$@"; [ "$1" = 1 ] && [ "$2" -ge $REPLICAS ]
  read: |
    primary=$(redis-cli -h sentinel -p 26379 sentinel get-master-addr-by-name main | head -n 1)
    redis-cli -h "$primary" smembers numbers
  timeout: 2s
faults:
  - isolate: pod/redis-2
    from: app=redis
    for: 12s
    meanwhile: { pause: 'app=redis,statefulset.kubernetes.io/pod-name!=redis-2', after: 2s, for: 10s }
expect: { lostWrites: 0 }
variants:
  - { name: both-replicas, values: { REPLICAS: 2 } }
  - { name: one-replica, values: { REPLICAS: 1 } }
