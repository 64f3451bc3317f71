"""Gives a lab's machine the private root directory and cgroups that a real node needs.

`ovnbridge_lab.machine` runs `ROOT` when it creates the machine. The machine then sees the host's files copy-on-write.
Writes by the node's programs and by hostPath volumes go to memory or, for large data, to a directory on disk that is
removed with the lab.
"""

from __future__ import annotations

# $disk: the machine's directory on disk. Run in the machine's new mount namespace, before anything else.
ROOT = r"""
mkdir -p /run/machine
mount -n -t tmpfs tmpfs /run/machine
cd /run/machine
mkdir upper work root
mount -n -t overlay -o lowerdir=/,upperdir=/run/machine/upper,workdir=/run/machine/work overlay root
# Other file systems on this computer's root directory are not in the overlay.
awk '$5 == "/" { root = $1 } { parent[$1] = $2; target[$1] = $5 }
    END { for (id in target) if (parent[id] == root && target[id] !~ "^/(run(/.*)?)?$") print target[id] }
' /proc/self/mountinfo | sort -u | while read -r folder; do
  mount -n --rbind "$(printf %b "$folder")" "root$(printf %b "$folder")"
done
mount -n -t tmpfs -o mode=755 tmpfs root/run
mkdir -p root/run/ovnbridge-lab root/run/netns root/run/lock root/run/old
mount -n --rbind /run/ovnbridge-lab root/run/ovnbridge-lab
for folder in var/lib/kubelet var/lib/containerd var/log/pods; do
  mkdir -p "$disk/$folder" "root/$folder"
  mount -n --bind "$disk/$folder" "root/$folder"
done
for folder in etc/cni/net.d opt/cni/bin; do
  mkdir -p "root/$folder"
  mount -n --bind "$cni/${folder##*/}" "root/$folder"
done
cd root
pivot_root . run/old
cd /
umount -n -l /run/old
rmdir /run/old
mount -n --make-rshared /

# A new /sys has no control groups. What is mounted here begins at the group that this process is in.
if grep -q '^[1-9][0-9]*:\(.*,\)\{0,1\}cpu[,:]' /proc/self/cgroup; then
  mount -n -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
  sed -n 's/^[1-9][0-9]*:\([^:]*\):.*/\1/p' /proc/self/cgroup | while read -r controllers; do
    name=${controllers#name=}
    mkdir "/sys/fs/cgroup/$name"
    case $controllers in name=*) controllers=none,$controllers ;; esac
    mount -n -t cgroup -o "$controllers" cgroup "/sys/fs/cgroup/$name"
  done
else
  mount -n -t cgroup2 cgroup2 /sys/fs/cgroup
  echo 0 > /sys/fs/cgroup/daemons/cgroup.procs
  sed 's/[a-z_]*/+&/g' /sys/fs/cgroup/cgroup.controllers > /sys/fs/cgroup/cgroup.subtree_control
fi

# The kubelet sets parameters of the whole computer, such as a panic on every oops. Here it sets files.
mkdir /run/sysctl
for parameter in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys \
    kernel/keys/root_maxbytes; do
  file=/run/sysctl/${parameter##*/}
  cat /proc/sys/$parameter > "$file"
  mount -n --bind "$file" /proc/sys/$parameter
done

# Lookups fail immediately. An unreachable name server would make each one hang.
echo nameserver 127.0.0.1 > /run/resolv.conf
mount -n --bind /run/resolv.conf "$(realpath /etc/resolv.conf)"
"""
