# Jepsen's analysis of NATS 2.12.1 (2025) found that JetStream acknowledges at once and by default syncs every two minutes,
# so a power failure loses acknowledged messages. This repeats it on one server. One variant passes, and one fails.
name: nats
question: Does NATS JetStream keep acknowledged messages through a power cut?
application:
  apply: nats.yaml
client:
  image: debian:bookworm
  # Each number is a subject of the stream. Creating a stream that exists changes nothing.
  write: |
    ask() { bash -c "$REQUEST" - "$@"; }
    ask '$JS.API.STREAM.CREATE.numbers' '{"name":"numbers","subjects":["n.*"]}' >/dev/null
    ask n.$N x | grep '"seq":[1-9]'
  read: |
    info=$(bash -c "$REQUEST" - '$JS.API.STREAM.INFO.numbers' '{"subjects_filter":">"}')
    case $info in *'"state"'*) echo "$info" | grep -o '"n\.[0-9][0-9]*"' | tr -d '"n.' ;; *) echo "$info" >&2; exit 1 ;; esac
faults:
  - { power: app=nats, times: 5 }
expect: { lostWrites: 0, outage: 30s }
values:
  # One request in NATS' text protocol, with its subject and body as arguments. It prints the reply.
  REQUEST: |
    exec 3<>/dev/tcp/nats/4222 || exit
    printf 'CONNECT {"verbose":false}\r\nSUB reply.%s 1\r\nPUB %s reply.%s %s\r\n%s\r\n' $$ "$1" $$ ${#2} "$2" >&3
    while read -r line <&3; do case $line in MSG*) exec head -n 1 <&3 ;; esac; done
variants:
  - { name: always, values: { SYNC_INTERVAL: always } }
  - { name: default, values: { SYNC_INTERVAL: 2m } }
