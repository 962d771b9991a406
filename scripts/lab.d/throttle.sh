# shellcheck shell=bash
# A cgroup of version 1 throttles neither writeback nor its children, so it cannot stand for a slow disk. QEMU's storage daemon can:
# it mounts a throttled view of the image over the image itself.

# throttle_image IMAGE CONTROL: the daemon keeps its files at CONTROL.in, CONTROL.out and CONTROL.pid.
throttle_image() {
  local image=$1 control=$2
  command -v qemu-storage-daemon >/dev/null || die "a throttled disk needs 'qemu-storage-daemon' (Debian: apt install qemu-system-common)"
  mkfifo "$control.in" "$control.out" &&
    qemu-storage-daemon --daemonize --pidfile "$control.pid" --chardev "pipe,id=control,path=$control" --monitor chardev=control \
      --object throttle-group,id=speed --blockdev "file,node-name=image,filename=$image,cache.no-flush=on" \
      --blockdev throttle,node-name=disk,throttle-group=speed,file=image \
      --export "fuse,id=disk,node-name=disk,mountpoint=$image,writable=on" &&
    echo '{"execute":"qmp_capabilities"}' >"$control.in"
}

# limit_image CONTROL MB: 0 lifts the limit.
limit_image() {
  printf '{"execute":"qom-set","arguments":{"path":"speed","property":"limits","value":{"bps-total":%d}}}\n' $(($2 * 1000000)) >"$1.in"
}
