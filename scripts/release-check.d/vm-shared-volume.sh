# shellcheck shell=bash disable=SC2154,SC2016 # vm-check sources this file; pods expand what is in single quotes
# The check `shared-volume`: the guest's kernel mounts a ReadWriteMany volume that the agent of vm-wireguard.sh serves. It needs
# NFS-Ganesha on this machine.

in_pod() { kubectl exec "$1" -- sh -c "$2"; }
restarts() { kubectl get pod "$1" -o 'jsonpath={.status.containerStatuses[0].restartCount}'; }

remove_shared_volume() {
  set +e
  kubectl uncordon outside
  remove shared-client
  remove shared-volume
  await 'the volume to be deleted' prints '^$' kubectl get pv -o 'jsonpath={.items[?(@.spec.storageClassName=="shared")].metadata.name}'
  guest 'skein peer remove outside --force'
  remove_outside_agent
}

check_shared-volume() {
  trap remove_shared_volume EXIT
  start_outside_agent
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
  await 'the guard to end the NFS server' prints '^$' outside ss -Hltn 'sport = :648'
  run_outside_agent
  await 'a write after the server was fenced' in_pod shared-client 'echo fenced >>/part/log'
  guest 'systemctl restart skein'
  await "a write after the client's agent restarted" in_pod shared-client 'echo restarted >>/part/log'
  expect "the client's restarts" '^0$' restarts shared-client
  say 'the mount outlives both agents'

  await 'a copy' kubectl wait pvc/shared --for=condition=skein.dev/Copied --timeout=1s
  kubectl cordon outside
  kubectl delete pod shared-first
  # Not that the pod runs again: while it starts a container, the emulated CPU misses the renewals of the volume's Lease.
  await 'the stale mounts to go' guest '! grep "^127.* nfs4 " /proc/mounts'
  expect 'the data at the copy' '^first.client.fenced.*restarted$' \
    guest "cat /var/lib/skein/volumes/btrfs/volumes/$(kubectl get pvc shared -o 'jsonpath={.spec.volumeName}')/part/log"
}
