# shellcheck shell=bash
# A cgroup of version 1 throttles neither writeback nor its children, so it cannot stand for a slow disk. nbdfuse can: it mounts a
# throttled view of the image over the image itself.

THROTTLE_PLUGIN=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/slow-disk.py

# throttle_image IMAGE CONTROL: the server keeps its files at CONTROL.speed and CONTROL.pid.
throttle_image() {
  local image=$1 control=$2 deadline=$((SECONDS + 30))
  command -v nbdfuse >/dev/null && nbdkit python --version >/dev/null 2>&1 ||
    die 'a throttled disk needs nbdfuse and nbdkit (Debian: apt install libnbd-bin fuse3 nbdkit nbdkit-plugin-python)'
  limit_image "$control" 0
  rm -f "$control.pid"
  setsid -f nbdfuse -C 1 --pidfile "$control.pid" "$image" \
    --command nbdkit -s python "$THROTTLE_PLUGIN" image="$image" speed="$control.speed" </dev/null >"$control.log" 2>&1 8>&- 9>&-
  until [ -s "$control.pid" ]; do
    [ $SECONDS -lt $deadline ] || { cat "$control.log" >&2; return 1; }
    sleep 0.05
  done
}

# limit_image CONTROL MB [FLUSH_MS]: 0 lifts the limit.
limit_image() { echo "$2 ${3:-0}" >"$1.speed.new" && mv "$1.speed.new" "$1.speed"; }
