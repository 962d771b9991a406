# shellcheck shell=bash disable=SC2154,SC2016
# A Debian machine that shares only the kernel with this one, for install-machines and fresh-clone.
#
# The caller sets: debian and suite; dir, the cache; run, where machine N has its root in $run/N/root; net, the network
# namespace with the bridge "switch"; pids, each machine's first process; and at, the machine that commands go to.

say() { printf '%s  %s\n' "$(date +%T)" "$*" >&2; }
die() { say "FAILED: $*"; exit 1; }

# shellcheck disable=SC2034 # for the callers
SYSTEMD_PACKAGES=(systemd-sysv udev dbus)

# make_debian ROOT PACKAGE...: a minimal Debian with these packages.
make_debian() {
  local root=$1 log=$1.log
  shift
  say "making a fresh Debian $debian (only this once)"
  rm -rf "$root"
  debootstrap --variant=minbase --include=ca-certificates "$suite" "$root" >"$log" 2>&1 || { tail -n 5 "$log" >&2; die 'debootstrap failed'; }
  # With apt for the rest: debootstrap is slow for many packages. No services start in here.
  printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d" && chmod +x "$root/usr/sbin/policy-rc.d"
  DEBIAN_FRONTEND=noninteractive chroot "$root" sh -c 'apt-get -q update && apt-get -qy -o Dpkg::Options::=--force-unsafe-io install --no-install-recommends "$@"' sh "$@" >>"$log" 2>&1 ||
    { tail -n 5 "$log" >&2; die 'apt-get failed'; }
  rm "$root/usr/sbin/policy-rc.d"
  echo trial >"$root/etc/hostname"
  printf '127.0.0.1 localhost\n127.0.1.1 trial\n' >"$root/etc/hosts"
  rm -rf "$root"/var/cache/apt/archives/*.deb
}

# What makes the root directory a machine, before its first process.
BOOT='
root=$1
mount --make-rprivate /
mount -t proc proc "$root/proc" && mount -t sysfs sysfs "$root/sys"
mount -t tmpfs -o mode=755 tmpfs "$root/dev"
for name in null zero full random urandom tty fuse kmsg loop-control; do [ ! -e /dev/$name ] || cp -a /dev/$name "$root/dev/"; done
for n in $(seq 0 63); do mknod -m 600 "$root/dev/loop$n" b 7 $n; done
mkdir "$root/dev/pts" "$root/dev/shm" "$root/dev/net"
mknod -m 666 "$root/dev/net/tun" c 10 200
mount -t devpts -o newinstance,ptmxmode=0666,mode=620 devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"; ln -s /proc/self/fd "$root/dev/fd"
for n in 0:stdin 1:stdout 2:stderr; do ln -s "fd/${n%:*}" "$root/dev/${n#*:}"; done
mount -t tmpfs tmpfs "$root/dev/shm"; mount -t tmpfs -o mode=755 tmpfs "$root/run"; mount -t tmpfs tmpfs "$root/tmp"
mkdir "$root/.old" && cd "$root" && pivot_root . .old && umount -l /.old && rmdir /.old
hostname "$3"
# Without systemd, the first process only reaps orphans, and nothing else mounts the cgroups.
if [ ! -e /lib/systemd/systemd ]; then
  if [ "$2" = 1 ]; then mount -t cgroup2 cgroup2 /sys/fs/cgroup; else
    mount -t tmpfs tmpfs /sys/fs/cgroup
    for name in $(cut -d : -f 2 /proc/self/cgroup | grep -v =); do mount --mkdir -t cgroup -o "$name" cgroup "/sys/fs/cgroup/$name"; done
  fi
  exec env -i /bin/dash -c "sleep infinity & wait"
fi
exec env -i container=skein-trial PATH=/usr/sbin:/usr/bin SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1 \
  SYSTEMD_PROC_CMDLINE="systemd.unified_cgroup_hierarchy=$2 SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1" /lib/systemd/systemd --log-target=console'
# Its own group in each hierarchy, which it sees as the root.
GROUPS_OF='
for group in /sys/fs/cgroup/*/ /sys/fs/cgroup/; do
  [ -f "$group/cgroup.procs" ] || continue
  mkdir -p "$group/$1"
  for what in cpus mems; do [ ! -f "$group/cpuset.$what" ] || cat "$group/cpuset.$what" >"$group/$1/cpuset.$what" 2>/dev/null || true; done
  echo $$ >"$group/$1/cgroup.procs"
done
shift; exec "$@"'

power_on() {
  local own=$net-$at unified=0
  ip netns add "$own"
  ip -n "$net" link add "h$at" type veth peer name eth0 netns "$own"
  ip -n "$net" link set "h$at" master switch up
  ip -n "$own" addr add "10.213.0.$at/24" dev eth0
  ip -n "$own" link set lo up && ip -n "$own" link set eth0 up
  ip -n "$own" route add default via 10.213.0.254
  [ ! -f /sys/fs/cgroup/cgroup.controllers ] || unified=1
  setsid bash -c "$GROUPS_OF" groups "$own" nsenter --net="/run/netns/$own" \
    unshare --mount --pid --uts --ipc --cgroup --fork --kill-child=KILL bash -c "$BOOT" boot "$run/$at/root" $unified "trial$at" </dev/null >>"$run/$at/console" 2>&1 &
  local outer=$! deadline=$((SECONDS + 60))
  disown $outer
  until pids[at]=$(pgrep -P "$outer" -x 'systemd|dash'); do
    [ $SECONDS -lt $deadline ] && kill -0 $outer 2>/dev/null || { tail -n 5 "$run/$at/console" >&2; die 'the machine does not start'; }
    sleep 0.1
  done
}
power_off() {
  ip netns pids "$net-$at" 2>/dev/null | xargs -r kill -KILL 2>/dev/null || true
  pids[at]=''
  ip netns del "$net-$at" 2>/dev/null || true
  sleep 1
}

on() { nsenter -t "${pids[at]}" -a env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin sh -c "cd; $*"; }
await() {
  local deadline=$((SECONDS + $1)) what=$2
  shift 2
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || die "not in time: $what"
    kill -0 "${pids[at]}" 2>/dev/null || { tail -n 20 "$run/$at/console" >&2; die 'the machine ended'; }
    sleep 0.5
  done
}

# npm makes its folder with the first package. Debian's Node.js is too old: people have this machine's, or its like, instead.
give_npm() {
  mkdir -p "$1/lib/node_modules"
  cp "$(readlink -f "$(command -v node)")" "$1/bin/node"
  cp -R "$(npm root --global)/npm" "$1/lib/node_modules/"
  ln -s ../lib/node_modules/npm/bin/npm-cli.js "$1/bin/npm"
}
