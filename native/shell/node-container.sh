#!/bin/sh
# The first process of a node container of `skein cluster`: starts Docker Engine, then runs the arguments and restarts them.
token_file=/var/lib/join-token
agent=
# Docker leaves these read-only.
while read -r _ _ _ _ place options _; do
  case $place:$options in /sys*:ro | /sys*:ro,*) mount -o remount,bind,rw "$place" ;; esac
done </proc/self/mountinfo
# Volumes with a size are files with a file system in them.
[ -e /dev/loop-control ] || mknod -m 600 /dev/loop-control c 10 237
for n in $(seq 0 63); do [ -e "/dev/loop$n" ] || mknod -m 600 "/dev/loop$n" b 7 "$n"; done
[ -e /dev/fuse ] || mknod -m 666 /dev/fuse c 10 229
# Version 2 of cgroups hands controllers on only from a group without processes of its own.
if [ -f /sys/fs/cgroup/cgroup.controllers ]; then
  mkdir -p /sys/fs/cgroup/node
  while read -r pid; do echo "$pid" >/sys/fs/cgroup/node/cgroup.procs; done </sys/fs/cgroup/cgroup.procs 2>/dev/null
  sed 's/\([^ ]*\)/+\1/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
fi
mount --make-rshared /
dockerd --host=unix:///run/docker.sock --exec-opt=native.cgroupdriver=cgroupfs --bridge=none --iptables=false --ip6tables=false \
  --ip-masq=false --userland-proxy=false >/var/log/docker.log 2>&1 &
engine=$!
trap 'kill $agent; wait $agent; kill $engine; wait $engine; exit 0' TERM INT
until [ -S /run/docker.sock ]; do
  kill -0 $engine || { tail -n 5 /var/log/docker.log >&2; exit 1; }
  sleep 0.1
done
if [ -n "$WAITS" ]; then
  # The agent deletes the token once it has joined.
  until [ -s "$token_file" ] || [ -e "$token_file.received" ]; do sleep 0.1; done
  : >"$token_file.received"
  export SKEIN_JOIN="@$token_file"
fi
while :; do
  "$@" &
  agent=$!
  wait $agent
  # Settings that make no sense do not get better by themselves.
  [ $? != 2 ] || exit 2
  sleep 1
done
