/** The systemd unit. */
import { IO_WEIGHT, OOM_SCORE, protectedMebibytes } from '../platform/host/agent-reserve.js';
import { ALLOCATOR } from '../platform/host/frugal-memory.js';
import { START_STEP_TIMEOUT_S } from '../platform/host/systemd-notifier.js';
import { START, UNIT, UNIT_NAME } from './layout.js';

export const UNIT_TEXT = `[Unit]
Description=skein, a peer of a Kubernetes-API cluster
Wants=network-online.target
After=network-online.target docker.service containerd.service crio.service time-sync.target
# Retries forever: a machine may come up long before its network.
StartLimitIntervalSec=0

[Service]
Type=notify
NotifyAccess=all
Environment=${Object.entries(ALLOCATOR)
  .map(([name, value]) => `${name}=${value}`)
  .join(' ')}
ExecStart=${START}
ExecStartPost=${START} ready
# Containers and what an upgrade started outlive the agent.
KillMode=process
Delegate=yes
Restart=always
RestartSec=2
# Exit status 2 is an invalid configuration, which a restart does not fix.
RestartPreventExitStatus=2
# For each step of a start: the agent extends it while it makes progress.
TimeoutStartSec=${START_STEP_TIMEOUT_S}
TimeoutStopSec=60
LimitNOFILE=1048576
LimitNPROC=infinity
TasksMax=infinity
OOMScoreAdjust=${OOM_SCORE}
# Niceness counts only within a cgroup. With this weight, a busy container runtime does not delay heartbeats and Leases.
CPUWeight=1000

[Install]
WantedBy=multi-user.target
`;

export const NETWORKD_TEXT = `# Written by \`skein install\`: systemd-networkd must not remove the routes to other machines' pods.
[Network]
ManageForeignRoutes=no
ManageForeignRoutingPolicyRules=no
`;

const dropIn = (unit: string, comment: string, setting: string) => ({
  path: `${UNIT.replace(UNIT_NAME, unit)}.d/skein-shutdown.conf`,
  text: `# Written by skein: ${comment}\n[Unit]\n${setting}\n`,
});

/**
 * Drop-ins that keep containers and their NFS mounts alive at a shutdown until the agent has stopped: systemd stops
 * units in the reverse of their order. A name that ends in a dash applies to every scope that begins with it.
 */
const STOP_ORDER = [
  dropIn(
    UNIT_NAME,
    'the agent needs these to stop its pods.',
    'After=remote-fs.target nfs-server.service dbus.service tailscaled.service',
  ),
  ...['docker', 'skein', 'cri-containerd', 'crio'].map((runtime) =>
    dropIn(`${runtime}-.scope`, 'at a shutdown, containers run until the agent has stopped.', `Before=${UNIT_NAME}`),
  ),
];

/** The name sorts before that of `systemctl edit`, whose settings therefore win. */
const reserve = (unit: string, section: string, settings: readonly string[]) => ({
  path: `${UNIT.replace(UNIT_NAME, unit)}.d/10-skein-reserve.conf`,
  text: `# Written by skein: pods must not keep the agent from renewing its Leases.\n[${section}]\n${settings.join('\n')}\n`,
});

const MEMORY_MIN = `MemoryMin=${protectedMebibytes()}M`;

/**
 * The drop-ins of every installation. Pods are in a slice of their own, so the agent's reserve counts only as far as
 * that of its slice does.
 */
export const DROP_INS = [
  ...STOP_ORDER,
  reserve(UNIT_NAME, 'Service', [MEMORY_MIN, `IOWeight=${IO_WEIGHT}`]),
  reserve('system.slice', 'Slice', [MEMORY_MIN, 'CPUWeight=1000', `IOWeight=${IO_WEIGHT}`]),
];

/** Drop-ins that the agent writes at its start, on machines that have the folder `where`. */
export const OPTIONAL_DROP_INS = [
  // Ubuntu's needrestart would restart the agent after library updates, on all machines and outside any window.
  {
    where: '/etc/needrestart/conf.d',
    path: '/etc/needrestart/conf.d/skein.conf',
    text: '# Written by skein: `skein upgrade` and reboots restart the agent.\n$nrconf{override_rc}{qr(^skein\\.service$)} = 0;\n1;\n',
  },
  // In /run, so that it does not order the boot: wg-quick waits forever for DNS, which a pod may serve.
  {
    ...dropIn('wg-quick@.service', 'the agent may need this VPN for its final copies.', `Before=${UNIT_NAME}`),
    where: '/etc/wireguard',
    path: '/run/systemd/system/wg-quick@.service.d/skein-shutdown.conf',
  },
];
