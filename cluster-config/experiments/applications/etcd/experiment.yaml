# Three members of etcd, installed with Helm. Each client talks to one of them. A member that was paused or is cut off
# still has an old value, and hands it out unless a read asks the leader first. One variant passes, and one fails.
# etcd once had such stale reads by a bug (its issue 20418); here a setting of the client gives them.
name: etcd
question: Do three members of etcd behave like one register while one of them is cut off or paused?
application:
  # The official image has no shell, so this one is built from Debian's package.
  install: |
    docker image inspect debian-etcd:3 >/dev/null 2>&1 || docker build -t debian-etcd:3 image &&
    helm install etcd ./chart
client:
  image: debian-etcd:3
  count: 3
  model: register # each write replaces the number, and the history must be linearizable
  write: etcdctl --endpoints etcd-$((CLIENT % 3)).etcd:2379 put number $N
  read: etcdctl --endpoints etcd-$((CLIENT % 3)).etcd:2379 get number --print-value-only --consistency $CONSISTENCY
  timeout: 2s
faults:
  - isolate: app=etcd
    pods: one
    from: app=etcd
    for: 8s
    times: 3
    meanwhile: { pause: same, for: 2s, after: 1s }
variants:
  - { name: linearizable, values: { CONSISTENCY: l } }
  - { name: serializable, values: { CONSISTENCY: s } }
