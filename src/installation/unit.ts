/** The systemd unit. */
import { ALLOCATOR } from '../host/frugal-memory.js';
import { START } from './layout.js';

export const UNIT_TEXT = `[Unit]
Description=skein, a peer of a Kubernetes-API cluster
Wants=network-online.target
After=network-online.target docker.service containerd.service time-sync.target
# Tries for ever: a machine may come up long before its network.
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
# A configuration that makes no sense does not get better by itself.
RestartPreventExitStatus=2
TimeoutStartSec=180
TimeoutStopSec=60
LimitNOFILE=1048576
LimitNPROC=infinity
TasksMax=infinity
OOMScoreAdjust=-900

[Install]
WantedBy=multi-user.target
`;

export const NETWORKD_TEXT = `# Written by \`skein install\`: the routes to other machines' pods are not systemd-networkd's.
[Network]
ManageForeignRoutes=no
ManageForeignRoutingPolicyRules=no
`;
