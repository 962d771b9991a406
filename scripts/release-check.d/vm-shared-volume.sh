# shellcheck shell=bash disable=SC2154,SC2016 # vm-check sources this file; pods expand what is in single quotes
# The check `shared-volume`: the guest's kernel mounts a ReadWriteMany volume that the agent of vm-wireguard.sh serves. It needs
# NFS-Ganesha on this machine.

in_pod() { kubectl exec "$1" -- sh -c "$2"; }
restarts() { kubectl get pod "$1" -o 'jsonpath={.status.containerStatuses[0].restartCount}'; }

# With only two peers no volume is fenced.
start_witness() {
  local home=$run/outside
  guest 'skein token create --witness' >"$home/witness-token"
  nsenter --net=/run/netns/skein-vm "$home/program/bin/skein" agent --witness --name witness --address "$OUTSIDE" --data-dir "$home/witness" \
    --api-port 6444 --p2p-port 7444 --wireguard-port 7445 --join "@$home/witness-token" </dev/null >>"$run/witness.log" 2>&1 &
  witness_pid=$!
  await "three peers (see $run/witness.log)" prints ' 3 of 3 peers' guest 'skein status'
}

remove_witness() {
  [ -n "${witness_pid:-}" ] || return 0
  kill "$witness_pid"
  wait "$witness_pid"
  guest 'skein peer remove witness --force'
}

remove_shared_volume() {
  set +e
  kubectl uncordon outside
  remove shared-client
  remove shared-volume
  await 'the volume to be deleted' prints '^$' kubectl get pv -o 'jsonpath={.items[?(@.spec.storageClassName=="shared")].metadata.name}'
  remove_witness
  guest 'skein peer remove outside --force'
  remove_outside_agent
}

check_shared-volume() {
  trap remove_shared_volume EXIT
  start_outside_agent
  start_witness
  apply shared-volume
  await "the first pod (see $run/outside.log)" in_pod shared-first 'mkdir -p /data/part && echo first >/data/part/log'
  apply shared-client
  await 'the mount' prints ' nfs4 ' in_pod shared-client 'grep " /data " /proc/mounts'
  in_pod shared-client 'echo client >>/part/log && chown 1234:5678 /part/log && dd if=/dev/zero of=/data/large bs=1M count=8'
  expect "the client's writes" '^first.client.1234:5678.8388608$' \
    in_pod shared-first 'cat /data/part/log; stat -c %u:%g /data/part/log; stat -c %s /data/large'
  expect 'the size limit' 'quota exceeded' in_pod shared-client 'dd if=/dev/zero of=/data/large bs=1M count=40 conv=fsync; rm /data/large'
  say 'both pods write'

  kill -KILL "$outside_pid"
  wait "$outside_pid" || true
  await 'the guard to freeze the NFS server' prints 'T' ps -o state= -C ganesha.nfsd
  run_outside_agent
  await 'a write after the server was fenced' in_pod shared-client 'echo fenced >>/part/log'
  guest 'systemctl restart skein'
  await "a write after the client's agent restarted" in_pod shared-client 'echo restarted >>/part/log'
  expect "the client's restarts" '^0$' restarts shared-client
  say 'the mount outlives both agents'

  await 'a copy' kubectl wait pvc/shared --for=condition=skein.dev/Copied --timeout=1s
  kubectl cordon outside
  kubectl delete pod shared-first
  await 'the pod to start at the copy' prints ' btrfs ' in_pod shared-client 'grep " /part " /proc/mounts'
  expect 'the data' '^first.client.fenced.*restarted$' in_pod shared-client 'cat /part/log'
  expect 'NFS mounts' '^0$' guest 'grep -c "^127.* nfs4 " /proc/mounts'
}
