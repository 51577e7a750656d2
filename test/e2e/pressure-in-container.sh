#!/bin/bash
# Runs in the second kernel of cgroups-v2.long.test.ts: starts an engine and the nodes' container, and pressure-in-container.ts inside that.
# The current folder has the image box.tar. Arguments: Node, and the project's folder.
set -eu
node=$1 project=$2 program=$2/test/e2e/pressure-in-container.ts
trap 'tail -n 15 ./*.log' ERR
eventually() {
  local end=$((SECONDS + 300))
  until "$@"; do ((SECONDS < end)) || return 1; sleep 2; done
}

for module in crc-ccitt ipv6 llc stp bridge veth; do busybox insmod "$(find /usr/lib/uml -name "$module.ko")"; done
mount -t tmpfs tmpfs /etc/docker
containerd >containerd.log 2>&1 &
eventually test -S /run/containerd/containerd.sock
dockerd --containerd /run/containerd/containerd.sock --iptables=false >dockerd.log 2>&1 &
eventually grep -q 'API listen' dockerd.log
docker load -q -i box.tar
docker volume create nodes
"$node" "$program" start
# The small image gets this machine's Node and the sources, since the nodes' own would take too long to build here.
for folder in /lib/ /lib64/ "$project" "$(dirname "$node")"; do
  docker exec nodes sh -ec "busybox mkdir -p $folder; busybox mount -t hostfs -o $folder none $folder"
done
docker exec nodes "$node" "$program" press
