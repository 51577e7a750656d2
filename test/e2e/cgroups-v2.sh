#!/bin/bash
# Runs in the second kernel of cgroups-v2.long.test.ts: starts an engine and a node, runs Pods with limits, and writes what it sees to files
# in the current folder, which has the image box.tar. Arguments: docker or containerd, Node, src/main.ts, kubectl.
set -eu
runtime=$1 node=$2 main=$3 kubectl=$4
trap 'echo "line $LINENO failed"; tail -n 15 ./*.log; k describe pods' ERR
set -E
k() { "$kubectl" --kubeconfig /var/lib/kubeconfig "$@"; }
# Gives up when the program that was started last has ended.
eventually() {
  local end=$((SECONDS + 300))
  until "$@" >/dev/null 2>&1; do ((SECONDS < end)) && kill -0 "$!" || return 1; sleep 2; done
}

cat >containerd.toml <<TOML
version = 2
[plugins."io.containerd.internal.v1.opt"]
  path = "/var/lib/opt"
[plugins."io.containerd.grpc.v1.cri".cni]
  bin_dir = "/var/lib/cni/bin"
  conf_dir = "/var/lib/cni/net.d"
TOML
# A node on containerd wants some network for Pods, though none of these uses it.
mkdir -p /var/lib/cni/net.d
echo '{"cniVersion": "0.4.0", "name": "unused", "plugins": [{"type": "loopback"}]}' >/var/lib/cni/net.d/unused.conflist
containerd --config containerd.toml >containerd.log 2>&1 &
eventually grep -q 'Start streaming server' containerd.log
if [ "$runtime" = docker ]; then
  # dockerd writes a key there. It would give a containerd of its own too little time to start on a busy machine.
  mount -t tmpfs tmpfs /etc/docker
  dockerd --containerd /run/containerd/containerd.sock --bridge=none --iptables=false >dockerd.log 2>&1 &
  eventually grep -q 'API listen' dockerd.log
  docker load -q -i box.tar
else
  ctr -n k8s.io images import box.tar
fi

"$node" "$main" server --data /var/lib/kontiki --name n1 --runtime "$runtime" >node.log 2>&1 &
eventually grep -q 'server:' /var/lib/kontiki/kubeconfig
ln -s kontiki/kubeconfig /var/lib/kubeconfig
eventually k get serviceaccount default

# This kernel lacks the nftables family that Pod networks need.
k create -f - <<YAML
apiVersion: v1
kind: Pod
metadata: {name: limited}
spec:
  hostNetwork: true
  restartPolicy: Never
  containers:
    - name: busy
      image: localhost/box:1
      command: [sh, -c, 'dd if=/dev/zero of=/dev/shm/held bs=1M count=20; while :; do :; done']
      resources: {requests: {cpu: 50m}, limits: {cpu: 100m, memory: 64Mi}}
    - name: greedy
      image: localhost/box:1
      # The kernel chooses dd, and the shell must end with it.
      command: [sh, -c, 'sleep 10; dd if=/dev/zero of=/dev/null bs=100M count=1; sleep 1000']
      resources: {limits: {memory: 32Mi}}
YAML
eventually k wait pod/limited '--for=jsonpath={.status.containerStatuses[1].state.terminated.reason}' --timeout=10s
k get pod limited -o json >pod.json

limits() { k exec limited -c busy -- sh -c 'cd /sys/fs/cgroup; grep . memory.max cpu.max cpu.weight pids.max memory.oom.group'; }
limits >limits
for pid in $(pgrep -x pause); do cat "/proc/$pid/oom_score_adj"; done >sandboxes
k patch pod limited --subresource resize -p '{"spec":{"containers":[{"name":"busy","resources":{"limits":{"cpu":"200m","memory":"96Mi"}}}]}}'
eventually k wait pod/limited '--for=jsonpath={.status.containerStatuses[0].resources.limits.memory}=96Mi' --timeout=10s
limits >resized

top() { k get --raw /apis/metrics.k8s.io/v1beta1/namespaces/default/pods/limited >top.json; }
eventually top
k get --raw /api/v1/nodes/n1/proxy/metrics/cadvisor >cadvisor
k get --raw /api/v1/nodes/n1/proxy/stats/summary >summary.json
echo finished
