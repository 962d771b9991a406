# shellcheck shell=bash
# The check `reboot` of vm-check: systemd lets the agent stop its pods at a reboot, and a restart of the service stops none.

has_rebooted() { local now; now=$(guest 'cat /proc/sys/kernel/random/boot_id' </dev/null) && [ "$now" != "$1" ]; }
is_unmarked() { local node; node=$(kubectl get nodes -o yaml) && [[ $node != *skein.dev/maintenance* ]]; }

check_reboot() {
  local boot units=/etc/systemd/system
  apply reboot
  reported reboot

  # `skein upgrade` brings no drop-ins, so the agent has to write them. The emulated CPU needs a larger budget.
  guest "rm $units/*.d/skein-shutdown.conf && mkdir -p /run/systemd/system/skein.service.d &&
    printf '[Service]\nEnvironment=SKEIN_SHUTDOWN_SECONDS=400\n' >/run/systemd/system/skein.service.d/reboot.conf &&
    systemctl daemon-reload && systemctl restart skein"
  await 'the drop-ins' prints skein.service guest "systemctl show --value -p Before 'docker-*.scope' 'skein-*.scope'"
  await 'the pod to be ready' prints '^0 true$' kubectl get pod reboot \
    -o 'jsonpath={.status.containerStatuses[0].restartCount} {.status.containerStatuses[0].ready}'
  expect 'the pod after a restart of the service' '^start$' kubectl exec reboot -- cat /data/log

  # The pod's hook takes longer than this, so the agent has to ask systemd for more time.
  guest "echo TimeoutStopSec=30 >>/run/systemd/system/skein.service.d/reboot.conf && systemctl daemon-reload"
  boot=$(guest 'cat /proc/sys/kernel/random/boot_id')
  guest 'systemctl reboot --no-block' || true
  await 'the machine to boot' has_rebooted "$boot"
  await 'the pod to start again' prints 'emptyDir: start start' kubectl logs reboot
  expect 'how the pod was stopped' 'volume: start hook terminated start ;' kubectl logs reboot
  expect "the agent's last words" 'ready for the shutdown.*stopped' guest 'journalctl -b -1 -u skein -o cat --no-pager | tail -n 40'
  await 'the mark to go' is_unmarked
  expect 'problems of the shutdown' '^$' kubectl get nodes -o 'jsonpath={..conditions[?(@.type=="skein.dev/OrderlyShutdown")].message}'
  kubectl delete pod reboot --grace-period 1 >/dev/null
  remove reboot
}
