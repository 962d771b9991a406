#!/bin/sh
# Fences the writers of a volume; see src/host/writer-guard.ts. PATTERN matches the volume's lines in mountinfo(5).
# "cgroup PATTERN" stands for the processes whose cgroup matches instead.
#
#   watch DIRECTORY       fences each volume whose VOLUME.hold file in DIRECTORY has passed its deadline
#   end PATTERN           kills the writers
#   freeze PATTERN FILE   makes the volume's mounts read-only, lists them in FILE, and kills the writers

# Prints the processes that use the volume. Drivers and containers that see the whole host see the node's own mounts (CSI targets and
# subPath pins): they are not users. Nor is a process in the host's root that sees the volume only where the host does: somebody may
# have mounted it by hand, and then that is every process.
users() {
  case $1 in 'cgroup '*)
    grep -l -s -e "${1#cgroup }" /proc/[0-9]*/cgroup | cut -d/ -f3
    return ;;
  esac
  {
    grep -s -e "$1" /proc/self/mountinfo | sed 's/^/own /'
    timeout -s KILL 2 stat -L -c 'root %d:%i %n' /proc/self/root/ /proc/[0-9]*/root/ 2>/dev/null
    grep -H -s -e "$1" /proc/[0-9]*/mountinfo | grep -v -e 'kubernetes.io[~/]csi' -e '/pods/[^/ ]*/volume-subpaths/'
  } | awk '
    $1 == "own" { own[$6] = 1; next }
    { split($1 == "root" ? $3 : $1, path, "/"); pid = path[3] }
    $1 == "root" && pid == "self" { machine = $2; next }
    $1 == "root" { if ($2 != machine) contained[pid] = 1; next }
    !($5 in own) || pid in contained { print pid }' | sort -u
}

# Kills until no user is left.
end() {
  for _ in 1 2 3 4 5 6 7 8 9 10; do
    pids=$(users "$1")
    [ -n "$pids" ] || return 0
    # shellcheck disable=SC2086 # a list of numbers
    kill -9 $pids 2>/dev/null
    sleep 0.1
  done
  return 1
}

# A mount whose server is gone must not hold up the others.
freeze() {
  case $1 in 'cgroup '*) return ;; esac
  grep -s -e "$1" /proc/self/mountinfo | while read -r _ _ _ _ point options _; do
    case $options in rw*) ;; *) continue ;; esac
    printf '%b\n' "$point" >>"$2"
    timeout -s KILL 2 mount -o remount,bind,ro "$(printf '%b' "$point")"
  done
}

# One watcher runs at a time. It exits 30 s after the last file has gone.
watch() {
  cd "$1" || exit 1
  exec 9>lock
  flock -n 9 || exit 0
  idle=0
  while [ $idle -lt 30 ]; do
    idle=$((idle + 1))
    for file in *.hold; do
      [ -e "$file" ] || continue
      idle=0
      read -r up _ </proc/uptime
      pattern='' volume=''
      { read -r deadline && IFS= read -r pattern; IFS= read -r volume; } <"$file"
      [ -n "$pattern" ] || continue
      [ "${up%%.*}" -ge "$deadline" ] || continue
      # In parallel and with timeouts: a disk may be full, read-only or hung.
      (
        timeout -s KILL 0.5 touch "${file%.hold}.ended"
        # The runtime may still start a container that was requested earlier: it finds a read-only volume, and is killed too.
        if [ -n "$volume" ]; then
          timeout -s KILL 1 btrfs property set -t subvol "$volume" ro true
        else
          freeze "$pattern" "${file%.hold}.frozen"
        fi
        end "$pattern" && [ "${up%%.*}" -ge $((deadline + 60)) ] && rm -f "$file"
      ) 9>&- &
    done
    wait
    sleep 1
  done
  find . -name '*.ended' -mmin +60 -exec rm -f {} +
}

case $1 in
  watch) watch "$2" ;;
  end) end "$2" ;;
  freeze) freeze "$2" "$3"; end "$2" ;;
  *) exit 2 ;;
esac
