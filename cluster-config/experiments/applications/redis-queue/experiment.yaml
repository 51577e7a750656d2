# A producer that gets no answer in time sends its message again. But the first one has arrived too, so the queue has it
# twice, unless the server recognises it. One variant passes, and one fails. Jepsen reported such duplicates of Redpanda
# 21.10 (2022); here a producer of our own has that mistake.
name: redis-queue
question: Does the queue hold each message once and in order, although its producers retry?
application:
  apply: redis.yaml
client:
  image: redis:7
  count: 3
  write: |
    for attempt in 1 2 3; do
      answer=$(timeout 1 redis-cli -h redis eval "$PUSH" 0 $N $IDEMPOTENT) && break
    done
    test "$answer" = stored
  read: redis-cli -h redis lrange queue 0 -1
faults:
  - { pause: app=redis, for: 2s, times: 3 }
expect: { lostWrites: 0, duplicates: 0, reordered: 0 }
values:
  PUSH: |
    if redis.call('sadd', 'seen', ARGV[1]) == 1 or ARGV[2] == 'no' then redis.call('rpush', 'queue', ARGV[1]) end
    return 'stored'
variants:
  - { name: idempotent, values: { IDEMPOTENT: 'yes' } }
  - { name: plain, values: { IDEMPOTENT: 'no' } }
