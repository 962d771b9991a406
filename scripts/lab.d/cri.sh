# shellcheck shell=bash
# For scripts/lab up --cri: a containerd with its CRI plugin on each host, beside the Docker Engine, whose own containerd has none.

cri_socket() { echo "$RUN/h$1/cri/containerd.sock"; }

# The sandbox image comes from the host's agent. Root of the machine may be unable to lower OOM scores.
start_cri() {
  local h=$1 run=$RUN/h$1/cri deadline=$((SECONDS + READY_TIMEOUT_S))
  ctr --address "$(cri_socket "$h")" --connect-timeout 100ms version >/dev/null 2>&1 && return
  # As after a boot.
  awk -v d="$run/" 'index($5, d) == 1 { print $5 }' /proc/self/mountinfo | xargs -r umount -l
  rm -rf "$run" && mkdir -p "$run"
  cat >"$run/config.toml" <<END
version = 2
root = "$DATA/h$h/cri"
state = "$run/state"
grpc = { address = "$(cri_socket "$h")" }
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "127.0.0.1:7451/skein-pause:1"
restrict_oom_score_adj = true
netns_mounts_under_state_dir = true
cni = { bin_dir = "$DATA/h$h/cni/bin", conf_dir = "$DATA/h$h/cni/conf" }
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes]
runc = { runtime_type = "io.containerd.runc.v2", options = { Root = "$run/runc" } }
END
  in_host "$h" setsid containerd --config "$run/config.toml" </dev/null >"$run/containerd.log" 2>&1 &
  until grep -qs 'Start streaming server' "$run/containerd.log"; do
    [ $SECONDS -lt $deadline ] && kill -0 $! 2>/dev/null || { tail -5 "$run/containerd.log" >&2; return 1; }
    sleep 0.05
  done
}

# What containerd keeps of host H's sandboxes and containers outside its own directories.
clear_cri() {
  local id
  for id in "$DATA/h$1"/cri/io.containerd.grpc.v1.cri/{sandboxes,containers}/*; do
    [ -e "$id" ] || continue
    rm -f /var/lib/cni/results/*-"${id##*/}"-*
    echo "${id##*/}"
  done >"$RUN/h$1/cri-ids"
  [ -s "$RUN/h$1/cri-ids" ] || return 0
  find /sys/fs/cgroup -depth -type d -path '*/kubepods/*' 2>/dev/null | grep -Ff "$RUN/h$1/cri-ids" | xargs -r rmdir 2>/dev/null
}
