# shellcheck shell=bash disable=SC2154,SC2016 # vm-check sources this file; the guest expands what is in single quotes
# The check `wireguard`: the guest's kernel WireGuard against wireguard-go. A second agent runs on this machine, in the guest's network
# namespace and with a Docker Engine of scripts/lab. It needs wireguard-tools, wireguard-go and what the lab needs.

OUTSIDE=10.214.0.1

outside() { nsenter --net=/run/netns/skein-vm "$@"; }
outside_lab() { SKEIN_LAB=vm "$here/../lab" "$@"; }

start_outside_agent() {
  local home=$run/outside
  mkdir -p "$home/program"
  tar -xzf "$release"/skein-*-linux-amd64.tar.gz -C "$home/program" --strip-components=1
  outside_engine=$(outside_lab up 1 --no-image | sed -n 's/.*DOCKER_HOST=//p')
  guest 'skein token create' >"$home/token"
  run_outside_agent
}

run_outside_agent() {
  local home=$run/outside
  nsenter --net=/run/netns/skein-vm "$home/program/bin/skein" agent --name outside --address $OUTSIDE --data-dir "$home/data" \
    --docker-host "$outside_engine" --volume-gigabytes 1 --pod-network wireguard --join "@$home/token" </dev/null >>"$run/outside.log" 2>&1 &
  outside_pid=$!
}

remove_outside_agent() {
  set +e
  if [ -n "${outside_pid:-}" ]; then kill "$outside_pid" 2>/dev/null; wait "$outside_pid"; fi
  outside sh -c 'iptables -t raw -F; ip -br link | grep -o "^skein[^ @]*" | xargs -rn1 ip link del; ip route flush table all proto 83'
  outside_lab down
  findmnt -rno TARGET | grep -F "$run/outside/" | sort -r | xargs -rn1 umount --lazy
  rm -rf --one-file-system "$run/outside"
}

# tunneled DEVICE POD: both ends route by that device, and the pod answers.
tunneled() {
  prints "dev $1" outside ip route get "$2" && prints "dev $1" guest 'ip route show proto 83' && prints '^web' fetch "http://$2:8080/"
}

check_wireguard() {
  local pod
  apply web
  serving
  pod=$(kubectl get pod web -o 'jsonpath={.status.podIP}')
  trap remove_outside_agent EXIT
  start_outside_agent
  await "the tunnel (see $run/outside.log)" tunneled skein-wg- "$pod"
  expect "the kernel's device" 'skein-wg-' guest 'ip -br link show type wireguard'
  await 'the path MTU' prints 'dev skein-wg-.* mtu 1420' guest 'ip route show proto 83'
  await 'the segment size to be clamped' prints TCPMSS guest 'iptables-save -t mangle'
  await "the other node's NodePort" prints '^web' guest "curl -sf -m 30 http://$OUTSIDE:30080/"

  outside iptables -t raw -A PREROUTING -i tap0 -p udp -j DROP
  await 'the tunnel over a stream' tunneled skein-ws- "$pod"
  outside iptables -t raw -F
  await 'the tunnel over UDP again' tunneled skein-wg- "$pod"

  guest 'systemctl stop skein'
  await 'the tunnel without the agent' tunneled skein-wg- "$pod"
  guest 'systemctl start skein'

  await 'the other peer to be removed' guest 'skein peer remove outside --force'
  await 'its key to be revoked' guest '[ -z "$(wg show all peers)" ]'
  serving
}
