#!/bin/sh
# Fences the writers of a volume; see src/platform/host/writer-guard.ts. PATTERN matches the volume's lines in mountinfo(5).
# "cgroup PATTERN" stands for the processes whose cgroup matches instead.
#
#   watch DIRECTORY                 fences each NAME whose deadline has passed, and resumes it when it has a new one
#   fence NAME                      freezes the writers if the deadline has passed
#   resume NAME PATTERN SUBVOLUME   makes the volume writable and thaws the writers, unless the deadline has passed
#   seal NAME PATTERN               makes the volume's mounts read-only, and kills the writers
#   instant NAME PATTERN '' SOURCE TARGET...   takes snapshots while the writers are frozen, and prints their handles
#   end PATTERN                     kills the writers
#
# NAME is a path without one of these suffixes. Agents of earlier releases use the first three too.
#
#   .hold     three lines: the deadline in seconds of uptime, PATTERN, and the btrfs subvolume if there is one
#   .ended    touched when writers are killed
#   .frozen   the mounts that were made read-only
#   .paused   the handles of the frozen writers, each listed before it is frozen; renamed to .thawing to thaw them
#   .lapsed   a copy of .hold, made once all writers are frozen and before the volume turns read-only

# Prints the processes that use the volume. Drivers and containers that see the whole host see the node's own mounts (CSI targets and
# subPath pins): they are not users. Nor is a process in the host's root that sees the volume only where the host does: somebody may
# have mounted it by hand, and then that is every process. Mounts come and go during the search, so the host's are all that this shell
# sees before and after it, and all that any process in its mount namespace and root sees.
users() {
  # An empty pattern would match every process.
  [ -n "$1" ] || return 0
  case $1 in 'cgroup '*)
    grep -l -s -e "${1#cgroup }" /proc/[0-9]*/cgroup | cut -d/ -f3
    return ;;
  esac
  {
    grep -s -e "$1" /proc/self/mountinfo | sed 's/^/own /'
    stat -L -c 'space %i %n' /proc/self/ns/mnt /proc/[0-9]*/ns/mnt 2>/dev/null
    timeout -s KILL 2 stat -L -c 'root %d:%i %n' /proc/self/root/ /proc/[0-9]*/root/ 2>/dev/null
    grep -H -s -e "$1" /proc/[0-9]*/mountinfo | grep -v -e 'kubernetes.io[~/]csi' -e '/pods/[^/ ]*/volume-subpaths/'
    grep -s -e "$1" /proc/self/mountinfo | sed 's/^/own /'
  } | awk '
    $1 == "own" { own[$6] = 1; next }
    { split($1 == "root" || $1 == "space" ? $3 : $1, path, "/"); pid = path[3] }
    $1 == "space" { space[pid] = $2; next }
    $1 == "root" && pid == "self" { machine = $2; next }
    $1 == "root" { if ($2 != machine) contained[pid] = 1; next }
    pid in contained { print pid; next }
    pid in space && space[pid] == space["self"] { own[$5] = 1; next }
    { seer[NR] = pid; point[NR] = $5 }
    END { for (line in seer) if (!(point[line] in own)) print seer[line] }' | sort -u
}

# Whether the file that called for the work under way has been removed. The pattern may then match another volume, because the kernel
# reuses device numbers. So this is asked after each search, and before acting on its result.
is_released() { [ -n "$cause" ] && [ ! -e "$cause" ]; }

# Prints "PID HANDLE" for each user. The handle is the freezer file of its container's cgroup, which runtimes name by the container's id.
# Version 2 is preferred, because it lets SIGKILL through. A process outside a container is its own handle, and gets SIGSTOP.
handles() {
  pids=$(users "$1")
  [ -n "$pids" ] && ! is_released || return 0
  {
    echo "$pids"
    for pid in self $pids; do echo "/proc/$pid/cgroup"; done | xargs grep -H -s -E '^(0:|[0-9]+:freezer):/[^ ]*[0-9a-f]{32}[^ ]*$'
  } | awk -F: '
    NF == 1 { pids[$1] = 1; next }
    { split($1, file, "/"); pid = file[3]; path = substr($0, length($1 $2 $3) + 4) }
    pid == "self" { own[$3] = path; next }
    index(own[$3] "/", path "/") == 1 { next }
    $3 == "" { v2[pid] = "/sys/fs/cgroup" path "/cgroup.freeze /sys/fs/cgroup/unified" path "/cgroup.freeze"; next }
    { v1[pid] = "/sys/fs/cgroup/freezer" path "/freezer.state" }
    END { for (pid in pids) print pid, v2[pid], v1[pid] }' | while read -r pid first second third; do
    handle=$pid
    for one in "$third" "$second" "$first"; do [ ! -w "$one" ] || handle=$one; done
    echo "$pid $handle"
  done
}

# A writer that has gone counts as frozen.
freeze() {
  case $1 in
    */cgroup.freeze) echo 1 >"$1" || [ ! -e "$1" ] ;;
    */freezer.state) echo FROZEN >"$1" || [ ! -e "$1" ] ;;
    *) kill -STOP "$1" || [ ! -e "/proc/$1" ] ;;
  esac 2>/dev/null
}

thaw() {
  case $1 in
    */cgroup.freeze) echo 0 >"$1" ;;
    */freezer.state) echo THAWED >"$1" ;;
    *) kill -CONT "$1" ;;
  esac 2>/dev/null
}

# Whether a process is still in a system call. It will not return to its program.
is_freezing() {
  case $1 in
    */cgroup.freeze) grep -qsx 'frozen 0' "${1%/*}/cgroup.events" ;;
    */freezer.state) grep -qsx FREEZING "$1" ;;
    *) grep -qs '^State:.[RSD]' "/proc/$1/status" ;;
  esac
}

# Kills the processes in lines of `handles`. In a frozen cgroup of version 1 they die only when it is thawed.
kill_all() {
  echo "$1" | cut -d' ' -f1 | xargs sh -c 'kill -9 "$@"' sh 2>/dev/null
  echo "$1" | cut -d' ' -f2 | grep '^/' | sort -u | while read -r handle; do
    grep -qsx -e 1 -e 'FR.*' "$handle" || continue
    xargs sh -c 'kill -9 "$@"' sh 2>/dev/null <"${handle%/*}/cgroup.procs"
    thaw "$handle"
  done
}

# Kills until no user is left.
end() {
  for _ in 1 2 3 4 5 6 7 8 9 10; do
    found=$(handles "$pattern")
    [ -n "$found" ] || return 0
    kill_all "$found"
    sleep 0.1
  done
  return 1
}

# Prints those lines of `handles` that are not listed as frozen.
unlisted() {
  { cat "$name.paused" 2>/dev/null; echo; echo "$1"; } | awk 'NF == 1 { listed[$1] = 1 } NF == 2 && !($2 in listed)'
}

freeze_all() {
  echo "$1" | awk 'NF && !seen[$2]++ { print $2 }' | while read -r handle; do freeze "$handle" || exit 1; done
}

# Freezes until no user is left running. Fails if they cannot be listed, because nothing would thaw them.
pause() {
  for _ in 1 2 3 4 5 6 7 8 9 10; do
    found=$(handles "$pattern")
    new=$(unlisted "$found" | cut -d' ' -f2 | sort -u)
    [ -z "$new" ] || echo "$new" | timeout -s KILL 1 tee -a "$name.paused" >/dev/null || return 1
    freeze_all "$found" || return 1
    [ -n "$new" ] || return 0
  done
  return 1
}

# A system call that is under way must not find the volume read-only.
await_frozen() {
  tries=26
  [ ! -e "$name.paused" ] || while read -r handle; do
    while is_freezing "$handle" && [ $((tries -= 1)) -gt 0 ]; do
      if [ $tries -gt 20 ]; then sleep 0.003; else sleep 0.05; fi
    done
  done <"$name.paused"
}

# The runtime may still start a container that was requested earlier. It has seen a read-only volume, so it must not continue.
end_latecomers() {
  found=$(handles "$pattern")
  late=$(unlisted "$found")
  [ -n "$late" ] || return 0
  timeout -s KILL 0.5 touch "$name.ended"
  kill_all "$late"
  found=$(echo "$found" | grep -vxF -e "$late")
}

# With timeouts: a disk may be full, read-only or hung, and a mount's server may be gone.
seal() {
  case $pattern in 'cgroup '*) return ;; esac
  if [ -n "$volume" ]; then
    [ ! -w "$volume" ] || timeout -s KILL 1 btrfs property set -t subvol "$volume" ro true
    return
  fi
  grep -s -e "$pattern" /proc/self/mountinfo | while read -r _ _ _ _ point options _; do
    case $options in rw*) ;; *) continue ;; esac
    ! is_released || break
    point=$(printf '%b' "$point")
    printf '%s\n' "$point" >>"$name.frozen"
    timeout -s KILL 2 mount -o remount,bind,ro "$point"
    # A frozen writer closes no file, and its dirty pages must not reach shared storage after the next writer has begun.
    [ ! -s "$name.paused" ] || timeout -s KILL 2 sync -f "$point" 8>&-
  done
}

# A subvolume on a read-only disk stays as it is: its pods go on reading.
unseal() {
  if [ -e "$volume" ] && [ ! -w "$volume" ] && [ -w "${volume%/*}" ]; then
    timeout -s KILL 30 btrfs property set -t subvol "$volume" ro false || return 1
  fi
  [ ! -e "$name.frozen" ] || sort -u "$name.frozen" | while IFS= read -r point; do
    ! findmnt -M "$point" >/dev/null || timeout -s KILL 30 mount -o remount,bind,rw "$point" || exit 1
  done
}

# Sets deadline, pattern and volume from a file.
load() {
  { read -r deadline && IFS= read -r pattern && { IFS= read -r volume || true; }; } 2>/dev/null <"$1" && [ -n "$pattern" ]
}

# Whether the deadline passed at least so many seconds ago.
is_overdue() {
  read -r up _ </proc/uptime
  load "$name.hold" && [ "${up%%.*}" -ge $((deadline + $1)) ]
}

# The agent and the watcher take turns. Waits so many seconds.
lock() {
  command exec 8>>"$name.lock" && flock -w "$1" 8
}

fence_by_killing() {
  ! is_released || return 0
  timeout -s KILL 0.5 touch "$name.ended"
  seal
  end || return 1
  rm -f "$name.paused"
  ! is_overdue 60 || rm -f "$name.lapsed" "$name.hold"
}

fence() {
  is_overdue 0 || return 0
  cause=$name.hold
  case $pattern in 'cgroup '*) fence_by_killing; return ;; esac
  # The deadline does not wait for whoever has the lock.
  if ! lock 0.5; then
    ! is_overdue 0 || pause || fence_by_killing
    return
  fi
  is_overdue 0 || return 0
  if [ -e "$name.lapsed" ]; then
    end_latecomers
    freeze_all "$found"
  else
    pause && await_frozen && timeout -s KILL 5 cp "$name.hold" "$name.lapsed"
  fi || { fence_by_killing; return; }
  seal
  # On shared storage, the file locks of a frozen writer would block the next one for ever.
  if is_overdue 60 && { [ -z "$volume" ] || [ -z "$found" ]; }; then fence_by_killing; fi
}

resume() {
  lock "$1" || [ ! -w "$name.lock" ] || return 1
  ! is_overdue 0 || return 0
  unseal || return 1
  cause=$name.lapsed
  [ -e "$cause" ] || cause=$name.frozen
  is_released || end_latecomers
  ! is_overdue 0 || return 0
  rm -f "$name.frozen" "$name.lapsed"
  thaw_listed
  [ ! -e "$name.paused" ] || { mv "$name.paused" "$name.thawing" && thaw_listed; }
}

# A container with several volumes is thawed by the last of them.
thaw_listed() {
  [ -e "$name.thawing" ] || return 0
  while read -r handle; do
    grep -qsxF -e "$handle" "${name%/*}"/*.paused || thaw "$handle"
  done <"$name.thawing"
  rm -f "$name.thawing"
}

# Like `pause`, but the search for writers and most of the write-back come before the freeze. Only a process outside a
# container needs a second search, because its children do not freeze with it.
pause_briefly() {
  listed=$(handles "$pattern" | cut -d' ' -f2 | sort -u)
  { timeout -s KILL 3 sync -f "$1" 8>&-; } 2>/dev/null
  if echo "$listed" | grep -q '^[0-9]'; then
    pause && listed=$(cat "$name.paused" 2>/dev/null || true)
    return
  fi
  [ -z "$listed" ] || echo "$listed" >>"$name.paused" || return 1
  for handle in $listed; do freeze "$handle" || return 1; done
}

# The snapshots are void if a writer has appeared meanwhile.
instant() {
  lock 5 || return 1
  status=1 started=''
  if pause_briefly "$1"; then
    await_frozen
    status=0
    while [ $# -ge 2 ]; do
      timeout -s KILL 20 btrfs subvolume snapshot -r "$1" "$2" >/dev/null 8>&- &
      started="$started $!"
      shift 2
    done
    for job in $started; do wait "$job" || status=1; done
  fi
  [ ! -e "$name.paused" ] || { mv "$name.paused" "$name.thawing" && thaw_listed; }
  ! handles "$pattern" | cut -d' ' -f2 | grep '^/' | grep -qvxF -e "$listed" || status=1
  echo "$listed"
  return $status
}

# Runs a command for NAME in the background unless the last one still runs: no volume waits for another.
begin() {
  case $running in *" $name="*) return ;; esac
  (exec 7>&- 9>&-; "$@") &
  running="$running $name=$!"
}

# The watcher of earlier releases kills at the deadline. Holding its lock keeps their agents from starting another.
retire_earlier_watcher() {
  flock -n 9 && return 0
  for link in /proc/[0-9]*/fd/9; do
    owner=${link#/proc/} owner=${owner%%/*}
    # shellcheck disable=SC3013 # dash and BusyBox have -ef
    if [ "$link" -ef lock ] && ! [ "/proc/$owner/fd/7" -ef watcher ]; then kill -9 "$owner"; fi
  done
  flock -w 0.2 9
}

# One watcher runs at a time. It exits 30 s after the last file has gone.
watch() {
  cd "$1" || exit 1
  exec 7>watcher
  flock -n 7 || exit 0
  exec 9>lock
  idle=0 running='' is_alone=''
  while [ $idle -lt 30 ]; do
    [ -n "$is_alone" ] || ! retire_earlier_watcher || is_alone=yes
    idle=$((idle + 1)) before=$running running=''
    for job in $before; do [ ! -e "/proc/${job#*=}" ] || running="$running $job"; done
    for file in ./*.hold ./*.lapsed ./*.paused ./*.thawing; do
      [ -e "$file" ] || continue
      idle=0 name=${file%.*} pattern='' volume=''
      if is_overdue 0; then
        begin fence
      elif [ "$file" != "$name.hold" ]; then
        [ -n "$pattern" ] || load "$name.lapsed"
        begin resume 0
      fi
    done
    sleep 1
    # The shell remembers ended jobs until it is asked.
    jobs >/dev/null
  done
  find . \( -name '*.ended' -o -name '*.lock' \) -mmin +60 -exec rm -f {} +
}

name=$2 pattern=$3 volume=$4 cause=''
case $1 in
  watch) watch "$2" ;;
  fence) fence ;;
  resume) resume 10 ;;
  seal) seal; end ;;
  instant) shift 4; instant "$@" ;;
  end) pattern=$2; end ;;
  *) exit 2 ;;
esac
