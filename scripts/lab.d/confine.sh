# shellcheck shell=bash
# For scripts/lab confine: a host with few processes, little memory, one core and a small disk, which a pod can exhaust without harm
# to the machine. Its engine, its containers and everything that `scripts/lab exec` starts share one cgroup.

CONFINED_TASKS=500 CONFINED_BYTES=$((1536 << 20)) CONFINED_DISK=3G CONFINED_INODES=60000

is_confined() { [ -f "$RUN/h$1/confined" ]; }

# Moves the calling shell into host H's cgroup. Containers are beside `system`, because cgroup v2 allows processes only in leaves.
enter_limits() {
  local group
  is_confined "$1" || return 0
  while read -r group; do
    [ -d "$group/system" ] || mkdir "$group/system"
    echo $BASHPID >"$group/system/cgroup.procs" || die "cannot enter $group"
  done <"$RUN/h$1/confined"
}

# Prints the cgroups that it has limited.
set_limits() {
  local root=/sys/fs/cgroup own=$CGROUP/h$1
  if [ -f $root/cgroup.controllers ]; then
    mkdir -p "$root/$own" &&
      echo '+cpu +memory +pids' | tee "$root/$CGROUP/cgroup.subtree_control" >"$root/$own/cgroup.subtree_control" &&
      echo $CONFINED_TASKS >"$root/$own/pids.max" &&
      echo "$CONFINED_BYTES" >"$root/$own/memory.max" &&
      { [ ! -f "$root/$own/memory.swap.max" ] || echo 0 >"$root/$own/memory.swap.max"; } &&
      echo '100000 100000' >"$root/$own/cpu.max" &&
      echo "$root/$own"
  else
    mkdir -p $root/{pids,memory,cpu}/"$own" &&
      echo $CONFINED_TASKS >"$root/pids/$own/pids.max" &&
      echo "$CONFINED_BYTES" >"$root/memory/$own/memory.limit_in_bytes" &&
      echo 0 >"$root/memory/$own/memory.swappiness" &&
      echo 100000 >"$root/cpu/$own/cpu.cfs_quota_us" &&
      printf '%s\n' $root/{pids,memory,cpu}/"$own"
  fi
}

# shellcheck source=scripts/lab.d/throttle.sh
. "$LAB_D/throttle.sh"
throttle_disk() { throttle_image "$DATA/h$1.img" "$RUN/h$1.disk"; }

is_throttled() { [ -f "$RUN/h$1.disk.speed" ]; }

# set_queue H REQUESTS KILOBYTES: the length of the queue of host H's disk, and the size of a request. They outlast the loop device's file.
set_queue() {
  local device
  for device in $(losetup --associated "$DATA/h$1.img" --noheadings --output NAME); do
    { echo "$2" >"/sys/block/${device##*/}/queue/nr_requests"; echo "$3" >"/sys/block/${device##*/}/queue/max_sectors_kb"; } 2>/dev/null
  done
  return 0
}

# A throttled disk has a short queue and no cache of its own, like an SD card.
mount_disk() {
  mountpoint -q "$DATA/h$1" && return
  mount -o loop "$DATA/h$1.img" "$DATA/h$1" || return
  is_throttled "$1" || return 0
  losetup --direct-io=on "$(findmnt --noheadings --output SOURCE "$DATA/h$1")"
  set_queue "$1" 8 512
}

# Until its loop device is gone, the kernel keeps the old file system with its cache. A pool's loop device holds it for a moment.
release_disk() {
  local deadline=$((SECONDS + READY_TIMEOUT_S))
  ! is_throttled "$1" || set_queue "$1" 128 1280
  while [ -n "$(losetup --associated "$DATA/h$1.img")" ]; do
    [ $SECONDS -lt $deadline ] || { echo "lab: the disk of host $1 is still in use" >&2; return 1; }
    umount --recursive "$DATA/h$1" 2>/dev/null || sleep 0.1
  done
}

remove_disk() {
  local pid
  [ -e "$DATA/h$1.img" ] || return 0
  ! is_throttled "$1" || limit_image "$RUN/h$1.disk" 0
  release_disk "$1"
  pid=$(cat "$RUN/h$1.disk.pid" 2>/dev/null) || return 0
  umount -l "$DATA/h$1.img"
  ! grep -qsF "$DATA/h$1.img" "/proc/$pid/cmdline" || kill "$pid"
}

cmd_confine() {
  need_host "${1:-}"
  local h=$1 groups throttle='' inodes=$CONFINED_INODES
  shift
  while [ $# -gt 0 ]; do
    case $1 in
      --throttle) throttle=1 ;;
      --memory) [[ ${2:-} =~ ^[1-9][0-9]{2,5}$ ]] || die '--memory needs a number of MiB'; CONFINED_BYTES=$(($2 << 20)); shift ;;
      --disk) [[ ${2:-} =~ ^[1-9][0-9]?$ ]] || die '--disk needs a number of GiB'; CONFINED_DISK=$2G inodes=$(($2 * 20000)); shift ;;
      *) die "confine has no option $1" ;;
    esac
    shift
  done
  ! is_confined "$h" || die "host $h is confined already"
  kill_host "$h"
  clear_host "$h"
  groups=$(set_limits "$h") || die "cannot limit the cgroups of host $h"
  echo "$groups" >"$RUN/h$h/confined"
  # No blocks are reserved for root, because pods run as root.
  mkfs.ext4 -q -F -m 0 -N "$inodes" "$DATA/h$h.img" "$CONFINED_DISK" >/dev/null || die "cannot make a disk for host $h"
  [ -z "$throttle" ] || throttle_disk "$h" || die "cannot throttle the disk of host $h"
  cmd_start "$h"
}

cmd_bandwidth() {
  need_host "${1:-}"
  [[ ${2:-} =~ ^[0-9]+$ && ${3:-0} =~ ^[0-9]+$ ]] || die 'bandwidth needs a number of MB/s or 0, and perhaps the milliseconds of a flush'
  is_throttled "$1" || die "host $1 was not confined with --throttle"
  limit_image "$RUN/h$1.disk" "$2" "${3:-0}"
}

cmd_uplink() {
  need_host "${1:-}"
  [[ ${2:-} =~ ^[0-9]+$ ]] || die 'uplink needs a number of Mbit/s, or 0'
  echo "$2" >"$RUN/h$1.uplink"
  apply_uplink "$1"
}

# A reboot gives the host a new interface, so this runs at each start.
apply_uplink() {
  local rate
  rate=$(cat "$RUN/h$1.uplink" 2>/dev/null) || return 0
  if [ "$rate" = 0 ]; then tc -netns "$(netns "$1")" qdisc del dev eth0 root 2>/dev/null; return 0; fi
  tc -netns "$(netns "$1")" qdisc replace dev eth0 root tbf rate "${rate}mbit" burst 32k latency 30ms
}

# The cable goes first, so that nobody hears how the programs react to the failing disk.
cmd_power-cut() {
  need_host "${1:-}"
  is_confined "$1" || die "host $1 has no disk of its own: see confine"
  cable "$1" set down
  python3 "$LAB_D/power-cut.py" "$DATA/h$1" || die "cannot stop the disk of host $1"
  # A process cannot die while it waits for the disk.
  ! is_throttled "$1" || cmd_bandwidth "$1" 0
  kill_host "$1"
  release_disk "$1"
}
