#!/bin/sh
# Connects a node with an upstream kubelet to the cluster: a CNI configuration for its pod range, a route to each other node's range,
# and the addresses of all peers under one name in /etc/hosts. Runs in BusyBox on the host's network, and follows the ConfigMap
# kube-system/kubelet-nodes in /config.
set -u
trap 'exit 0' TERM
# Marks this script's routes.
METRIC=7443

# The whole cluster's range is the subnet, so that only traffic that leaves it is masqueraded.
cni_configuration() {
  cat <<END
{
  "cniVersion": "0.4.0",
  "name": "skein",
  "plugins": [
    {
      "type": "ptp",
      "ipMasq": true,
      "ipam": {
        "type": "host-local",
        "ranges": [[{ "subnet": "$(cat /config/cluster-cidr)", "gateway": "$1", "rangeStart": "$2", "rangeEnd": "$3" }]],
        "routes": [{ "dst": "0.0.0.0/0" }]
      }
    },
    { "type": "portmap", "capabilities": { "portMappings": true } }
  ]
}
END
}

sync_network() {
  file=/host/etc/cni/net.d/10-skein.conflist
  present=$(ip route | grep "metric $METRIC")
  while read -r name range address gateway first last; do
    if [ "$name" = "$NODE_NAME" ]; then
      wanted=$(cni_configuration "$gateway" "$first" "$last")
      [ "$wanted" = "$(cat "$file" 2>/dev/null)" ] || { echo "$wanted" >"$file.new" && mv "$file.new" "$file"; }
    else
      case $present in *"$range via $address "*) continue ;; esac
      ip route replace "$range" via "$address" metric $METRIC || echo "no route to the pods of $name: $address is not on this link"
    fi
  done </config/nodes
  echo "$present" | while read -r range _; do
    [ -z "$range" ] || grep -qF " $range " /config/nodes || ip route del "$range" metric $METRIC
  done
}

# The file is a bind mount, so it is written in place.
sync_hosts() {
  [ -s /config/api-addresses ] || return 0
  wanted=$(grep -v '# skein$' /host/etc/hosts; sed 's/$/ kubernetes # skein/' /config/api-addresses)
  [ "$wanted" = "$(cat /host/etc/hosts)" ] || echo "$wanted" >/host/etc/hosts
}

while :; do
  if [ -s /config/nodes ]; then sync_network; fi
  sync_hosts
  sleep 2 &
  wait $!
done
