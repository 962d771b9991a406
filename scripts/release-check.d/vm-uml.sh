# shellcheck shell=bash disable=SC2154 # `vm` sources this file and sets its variables
# User-mode Linux: programs run on the real CPU, and only their system calls and page faults are slow. Debian builds it without
# WireGuard and nftables for IP.

make_system_disk() {
  command -v linux.uml >/dev/null || die "needs 'linux.uml' (Debian: apt install user-mode-linux)"
  cp --sparse=always "$dir/disk.img" "$run/system.img"
  mkdir "$run/root"
  # shellcheck disable=SC2016 # the inner shell's argument
  unshare --mount sh -ec 'cd "$0"; mount system.img root
    cp -a /usr/lib/uml/modules/* root/usr/lib/modules/
    sed -i s/vda/ubda/ root/etc/fstab
    sed -i s/eth0/vec0/ root/etc/systemd/network/eth0.network
    for program in iptables ip6tables; do chroot root update-alternatives --quiet --set $program /usr/sbin/$program-legacy; done
    umount root' "$run"
}

start_machine() {
  # Each system call switches between two processes, which is much faster on one CPU.
  # shellcheck disable=SC2016 # the inner shell's process id
  net setsid --fork sh -c 'echo $$ >"$0"; exec "$@"' "$run/pid" taskset --cpu-list 0 linux.uml mem=1536M "uml_dir=$run" \
    "ubd0=$run/system.img" "ubd1=$run/data.img" root=/dev/ubda rw vec0:transport=tap,ifname=tap0,mac=52:54:00:12:34:56 net.ifnames=0 \
    con=null ssl=null con0=null,fd:1 </dev/null >"$run/console" 2>&1
}

# Each process of the guest is one of this machine, in the kernel's process group.
kill_machine() { kill -KILL -- "-$1"; }
