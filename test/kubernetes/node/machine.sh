#!/bin/bash
# machine.sh DIR COMMAND…: process 1 of a machine that consists of new namespaces (machine.ts). It runs COMMAND, and all else ends with it.
# What a node changes stays in DIR, or is read-only.
set -euo pipefail
dir=$1
shift
[ $$ = 1 ] || { echo 'machine.sh must be the first process of its own namespaces' >&2; exit 1; }
# Copies of other programs' mounts would keep their disks and namespaces busy.
findmnt -rno TARGET | { grep -E '^/(run|var|tmp|mnt)/' || true; } | sort -r | while read -r path; do
  [[ $dir/ == "$path"/* || $0 == "$path"/* ]] || umount -l "$path" 2>/dev/null || true
done
mkdir -p "$dir"/{log,etc,etc-work}
# A disk of its own, which a story can fill. Only the blocks that are written take space.
truncate -s 8G "$dir/disk"
mkfs.ext4 -q -m 0 -O ^has_journal -E nodiscard,lazy_itable_init=1 "$dir/disk"
mount -o loop,nobarrier,noinit_itable "$dir/disk" /var/lib
rm "$dir/disk"
mount --bind "$dir/log" /var/log
mount -t tmpfs -o mode=755 run /run
mount -t tmpfs shm /dev/shm
mount -t overlay etc -o "lowerdir=/etc,upperdir=$dir/etc,workdir=$dir/etc-work" /etc
hostname n1
rm -f /etc/{hosts,resolv.conf,hostname}
echo n1 >/etc/hostname
printf '127.0.0.1 localhost\n172.30.0.1 n1\n172.30.0.2 outside.corp.test\n' >/etc/hosts
printf 'nameserver 172.30.0.2\nsearch corp.test\noptions timeout:1 attempts:1\n' >/etc/resolv.conf

# In the cgroup namespace each hierarchy begins at this machine's own cgroup: no other can be seen or removed.
[ -e /sys/fs/cgroup/cgroup.controllers ] && is_v2=true || is_v2=false
umount -l /sys
mount -t sysfs sysfs /sys
if $is_v2; then
  mount -t cgroup2 cgroup2 /sys/fs/cgroup
  # A cgroup passes its controllers on only if it holds no process itself.
  mkdir /sys/fs/cgroup/init
  echo $$ >/sys/fs/cgroup/init/cgroup.procs
  sed -E 's/[a-z_]+/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
else
  mount -t tmpfs -o mode=755 cgroup /sys/fs/cgroup
  for controller in $(cut -d: -f2 /proc/self/cgroup); do
    mkdir "/sys/fs/cgroup/${controller#name=}"
    mount -t cgroup -o "${controller/name=/none,name=}" cgroup "/sys/fs/cgroup/${controller#name=}"
  done
fi
mount -o remount,bind,ro /sys
# Only the network's sysctls belong to the namespace. For the six that a kubelet insists on, it reads files with the values it wants.
mount --bind /proc/sys/net /proc/sys/net
mount --rbind /proc/sys /proc/sys
mount -o remount,bind,ro /proc/sys
for pair in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp -p /run)
  echo "${pair#*=}" >"$file"
  [ ! -e "/proc/sys/${pair%=*}" ] || mount --bind "$file" "/proc/sys/${pair%=*}"
done
mount --make-rshared /

# One link, to a neighbour that forwards nothing: the stories' client from outside.
ip link set lo up
ip netns add outside
ip link add eth0 type veth peer name eth0 netns outside
ip address add 172.30.0.1/24 dev eth0
ip link set eth0 up
ip route add default via 172.30.0.2
ip -n outside address add 172.30.0.2/24 dev eth0
ip -n outside link set eth0 up
ip -n outside link set lo up
ip -n outside route add default via 172.30.0.1
ip netns exec outside sysctl -qw net.ipv4.ip_forward=0

# The shell stays, to reap orphans.
"$@" &
wait $!
