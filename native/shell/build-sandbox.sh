#!/bin/sh
# build-sandbox.sh ROOT DISK BYTES FIRST_ID IDS BUILDAH SCRIPT [PATH]...
# The first process of a build's mount and PID namespaces. It makes a root file system on the empty directory ROOT, and runs SCRIPT there
# as root of a user namespace, who is FIRST_ID on the machine. That root holds /build, which lies on the file system image DISK and has
# BYTES free, and read-only the archive BUILDAH in /buildah and each PATH of the machine. A PATH that is a file cgroup.procs is joined instead.
# Everything ends when descriptor 3 closes, so also with the agent. No mount is ever visible to the machine.
set -eu
[ $$ = 1 ] || exit 125
root=$1 disk=$2 bytes=$3 first=$4 ids=$5 buildah=$6 script=$7
shift 7
umask 022
mount -t tmpfs -o mode=755,size=16m,nosuid,nodev build "$root"
cd "$root"
mkdir -p build buildah dev/pts dev/shm etc proc run sys tmp var .disk .old

# This comes before the cgroups, so that it takes none of the build's memory.
mount -t tmpfs -o mode=755,size=128m,nosuid,nodev buildah buildah
tar -xz --no-same-owner --warning=no-timestamp -C buildah <"$buildah"
mount -o remount,bind,ro,nosuid,nodev buildah

# A file that the build cannot reach takes the room beyond its limit. It is never written, so it takes none of the machine's.
mount -o loop,discard,noatime "$disk" .disk
rm -f .disk/surplus
surplus=$(($(stat -f -c '%a * %S' .disk) - bytes))
[ "$surplus" -le 0 ] || fallocate -l "$surplus" .disk/surplus
mkdir -p .disk/build
mount --bind .disk/build build
umount .disk

# This comes after the disk, because a container's cgroup denies loop devices.
for path; do
  case $path in
    */cgroup.procs) echo 0 >"$path"; continue ;;
    /*/*) ;;
    *) if [ -L "$path" ]; then cp -P "$path" ".$path"; continue; fi ;;
  esac
  mkdir -p ".${path%/*}"
  if [ -d "$path" ]; then mkdir -p ".$path"; else : >".$path"; fi
  mount --bind -o ro,nosuid,nodev "$path" ".$path"
done
echo 1000 >/proc/self/oom_score_adj
for device in full null random tty urandom zero; do
  : >"dev/$device"
  mount --bind "/dev/$device" "dev/$device"
done
ln -s /proc/self/fd dev/fd
mount -t proc -o nosuid,nodev,noexec proc proc
mount -t sysfs -o ro,nosuid,nodev,noexec sysfs sys
# runc needs to see a hierarchy, and goes on without a cgroup of its own if it cannot write there. Outside the first cgroup namespace,
# this mount leaves the options of the machine's hierarchy alone.
unshare --cgroup mount -t cgroup2 -o nosuid,nodev,noexec cgroup2 sys/fs/cgroup
mount -o remount,bind,ro sys/fs/cgroup
chown "$first:$first" build dev/shm etc run tmp var
pivot_root . .old
cd /
umount -l /.old

# Only a process outside a user namespace can map more than one ID into it.
unshare --user sleep 60 3<&- &
owner=$!
while [ "$(readlink /proc/$owner/ns/user)" = "$(readlink /proc/1/ns/user)" ]; do sleep 0.01; done
echo "0 $first $ids" >/proc/$owner/uid_map
echo "0 $first $ids" >/proc/$owner/gid_map
exec 4</proc/$owner/ns/user
kill $owner

# In this PID namespace, -1 names only the processes of the build.
{ read -r _ <&3 || kill -KILL -1; } >/dev/null 2>&1 &
# A mount namespace that the user namespace owns cannot undo the mounts above, nor make them writable.
nsenter --user=/proc/self/fd/4 unshare --mount --cgroup sh -c "$script" 3<&-
