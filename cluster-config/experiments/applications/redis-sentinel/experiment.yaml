# A primary that is cut off goes on acknowledging writes, and drops them when it learns of its successor. A client that
# waits for the replica (WAIT 1) loses nothing, and cannot write during the partition. One variant passes, and one fails.
name: redis-sentinel
question: Does Redis with a replica keep what it has acknowledged through a partition?
application:
  apply: redis.yaml
client:
  image: redis:7
  # Like a client with an open connection, it writes to a server that takes writes, without asking the sentinel.
  write: |
    for host in redis-0.redis redis-1.redis; do
      set -- $(printf 'SADD numbers %s\nWAIT %s 500\n' $N $REPLICAS | redis-cli -h $host)
      [ "$1" = 1 ] && [ "$2" -ge $REPLICAS ] && exit 0
    done
    echo "$@"; exit 1
  read: |
    primary=$(redis-cli -h sentinel -p 26379 sentinel get-master-addr-by-name main | head -n 1)
    redis-cli -h "$primary" smembers numbers
faults:
  - { isolate: app=redis, pods: one, from: part-of=redis, for: 6s, times: 4 }
expect: { lostWrites: 0 }
variants:
  - { name: wait, values: { REPLICAS: 1 } }
  - { name: no-wait, values: { REPLICAS: 0 } }
