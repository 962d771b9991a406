/** The agent's configuration: one schema holds type, default, unit and doc of every setting. */
import { hostname } from 'node:os';
import { isIP, isIPv4 } from 'node:net';
import * as z from 'zod';
import { parseCidr } from '../base/ipv4.js';
import { DEFAULT_CLUSTER_CIDR } from '../cluster/joining/pod-range.js';
import { isClusterPrefix } from '../api/skein/cluster-ipv6.js';
import { parseRebootWindow } from '../api/skein/reboot-window.js';
import { DEFAULT_REBOOT_COMMAND, DEFAULT_REBOOT_FILE } from '../api/skein/reboots.js';
import { canonicalNetwork } from '../node/ingress/emitter.js';
import { parseOffer } from '../node/devices/offers.js';
import { parseThresholds } from '../node/kubelet/eviction/thresholds.js';
import { originPatternProblem } from '../control/apiserver/http/cross-origin.js';
import { DEFAULT_DATA_DIR } from './config-values.js';
import { nodeSettings } from './config-node.js';

const integer = z.coerce.number({ error: 'must be a number' }).int('must be a whole number');
const port = integer.min(0, 'must be a port from 0 to 65535').max(65_535, 'must be a port from 0 to 65535');
const positive = integer.positive('must be greater than 0');
/** YAML 1.1 and people have more words for it than JSON. */
const WORDS: Readonly<Record<string, boolean>> = {
  true: true,
  yes: true,
  on: true,
  false: false,
  no: false,
  off: false,
};
const flag = z.union([z.boolean(), z.enum(Object.keys(WORDS)).transform((word) => WORDS[word] === true)], {
  error: 'must be true or false',
});
const ipv4 = z.string().refine((text) => isIPv4(text), 'must be an IPv4 address');
const cidr = z.string().refine((text) => parseCidr(text) !== undefined, 'must be an IPv4 range such as 10.244.0.0/16');
const tlsName = z.string().refine((text) => isIP(text) > 0 || /^(\*\.)?[a-z0-9_]([-a-z0-9_.]*[a-z0-9])?$/i.test(text), {
  error: ({ input }) => `"${String(input)}" is neither a DNS name nor an IP address`,
});
/** A list in a file; in the environment and as a flag separated by commas. */
const names = z.preprocess(
  (value) => (typeof value === 'string' ? value.split(',').map((part) => part.trim()) : value),
  z.array(tlsName).max(64),
);
/**
 * As upstream, each pattern must anchor both ends of the host name: `example.org` would allow `example.org.evil.net`.
 */
const origins = z.preprocess(
  (value) => (typeof value === 'string' ? value.split(',').filter((part) => part.trim() !== '') : value),
  z
    .array(
      z.string().superRefine((text, context) => {
        const problem = originPatternProblem(text);
        if (problem !== undefined) context.addIssue({ code: 'custom', message: problem });
      }),
    )
    .max(64),
);
const addressRanges = z.preprocess(
  (value) => (typeof value === 'string' ? value.split(',').map((part) => part.trim()) : value),
  z
    .array(
      z.string().refine((text) => canonicalNetwork(text) !== undefined, {
        error: ({ input }) => `"${String(input)}" is neither an IP address nor a CIDR range`,
      }),
    )
    .max(256),
);
const nodeName = z
  .string()
  .regex(/^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$/, 'must be a lower case DNS name')
  .max(253);

const httpUrl = z
  .string()
  .refine((text) => URL.canParse(text) && /^https?:$/.test(new URL(text).protocol), 'must be an http or https URL');

/** A list in a file, a comma-separated string elsewhere. `problemOf` returns what is wrong with an entry. */
const lines = (problemOf: (line: string) => unknown) =>
  z.preprocess(
    (value) => (typeof value === 'string' ? value.split(',').flatMap((part) => part.trim() || []) : value),
    z
      .array(
        z.string().superRefine((line, context) => {
          const problem = problemOf(line);
          if (typeof problem === 'string') context.addIssue({ code: 'custom', message: `"${line}": ${problem}` });
        }),
      )
      .max(64),
  );
const handlerProblem = (line: string) =>
  /^[a-z0-9][-a-z0-9]*=\S+$/.test(line) ? undefined : 'must be HANDLER=PROGRAM or HANDLER=SHIM';

const percent = integer.min(1, 'must be a percentage').max(100, 'must be a percentage');
const thresholds = z.string().superRefine((text, context) => {
  try {
    parseThresholds(text);
  } catch (error) {
    context.addIssue({ code: 'custom', message: (error as Error).message });
  }
});

export const agentConfigSchema = z.strictObject({
  name: nodeName.default(() => hostname().toLowerCase()).describe('Name of this node, unique in the cluster'),
  dataDir: z.string().min(1).default(DEFAULT_DATA_DIR).describe('Directory for the store, keys, pod files and volumes'),
  address: ipv4
    .optional()
    .describe(
      'Address at which other machines reach this one; may be a NAT address. Default: that of the default route, followed when it changes',
    ),
  listenAddress: ipv4
    .optional()
    .describe('Address to listen on. Default: all, or `address` if that is an address of this machine'),
  tlsNames: names
    .optional()
    .describe("Additional DNS names and IP addresses (subject alternative names) for this machine's certificate"),
  ...nodeSettings,
  cloudLoadBalancers: flag
    .default(true)
    .describe(
      'In a cluster with a cloud provider, leave Services of type LoadBalancer without a class to it; false for a provider that has no load balancers',
    ),
  apiPort: port.default(6443).describe('TCP port of the Kubernetes API (HTTPS)'),
  p2pPort: port.default(7443).describe('TCP port for connections between peers (libp2p)'),
  wireguardPort: port
    .min(1, 'must be a port from 1 to 65535')
    .default(7444)
    .describe('UDP port of WireGuard, which encrypts pod traffic between machines'),
  kubeletPort: port.default(10_250).describe('TCP port of the kubelet (HTTPS: logs, exec, metrics, images)'),
  readOnlyPort: port
    .default(10_255)
    .describe("TCP port of the kubelet's read-only HTTP server, on loopback; 0 disables it"),
  proxyHealthPort: port
    .default(10_256)
    .describe('TCP port at which the Service proxy answers /healthz and /livez; 0 switches it off'),
  readOnlyRemote: flag.default(false).describe('Open the read-only port to other machines and to pods'),
  readOnlyDetails: flag
    .default(false)
    .describe('Show environment, arguments and annotations of pods on the read-only port'),
  join: z
    .string()
    .optional()
    .describe(
      'Join token of a cluster, or @FILE to read it from a file, which is deleted after the join. Without it the first start creates a new cluster',
    ),
  witness: flag
    .default(false)
    .describe(
      'Run as a witness, which only votes so that two machines keep a majority: no pods, no API, no readable Secrets. Needs --join at the first start',
    ),
  dockerHost: z.string().default('unix:///var/run/docker.sock').describe('Address of the Docker Engine'),
  containerdAddress: z
    .string()
    .default('/run/containerd/containerd.sock')
    .describe('Socket of containerd, with the containerd runtime'),
  criEndpoint: z
    .string()
    .regex(/^(?:unix:\/\/)?\/./, 'must be a Unix socket, such as unix:///run/crio/crio.sock')
    .default('unix:///run/containerd/containerd.sock')
    .describe('Socket of CRI-O or of containerd, with the cri runtime'),
  criImagePort: port
    .default(7451)
    .describe('TCP port on loopback at which a CRI runtime pulls imported images and the sandbox image'),
  cniBinDir: z
    .string()
    .regex(/^(?:\/|$)/, 'must be an absolute path')
    .default('')
    .describe("A CRI runtime's directory of CNI plugins. Empty: the one that containerd reports, else /opt/cni/bin"),
  cniConfDir: z
    .string()
    .regex(/^(?:\/|$)/, 'must be an absolute path')
    .default('')
    .describe(
      "A CRI runtime's directory of CNI configurations. Empty: the one that containerd reports, else /etc/cni/net.d",
    ),
  runtimeHandlers: lines(handlerProblem)
    .default([])
    .describe(
      'Further RuntimeClass handlers for containerd, as HANDLER=PROGRAM for an OCI runtime or HANDLER=io.containerd.NAME.v2 for a shim',
    ),
  devices: lines(parseOffer)
    .default([])
    .describe(
      'Devices that pods can request, as NAME=PATH [as=PATH] [share=NUMBER]. zigbee=/dev/ttyUSB0 offers the resource skein.dev/zigbee',
    ),
  offerCdiDevices: flag
    .default(true)
    .describe('Offer the devices of the CDI files in /etc/cdi to pods, each kind as a resource such as nvidia.com/gpu'),
  ociRuntime: z
    .string()
    .default('auto')
    .describe(
      'OCI runtime that containerd uses. auto: crun, which starts containers in half the time, where it is installed and works; otherwise runc',
    ),
  runtime: z
    .enum(['docker', 'containerd', 'cri', 'process', 'fake'])
    .default('docker')
    .describe('Container runtime; containerd starts containers faster than Docker Engine, and cri is for CRI-O'),
  allowedUnsafeSysctls: z
    .string()
    .default('')
    .describe(
      'Unsafe sysctls that pods on this node may set, separated by commas; a trailing * matches a prefix, as in kernel.msg*',
    ),
  proxyMode: z
    .enum(['iptables', 'userspace', 'none'])
    .default('iptables')
    .describe('How the Service proxy forwards traffic'),
  hostFirewall: z
    .enum(['enforce', 'ignore', 'warn'])
    .default('enforce')
    .describe(
      'Whether ufw or firewalld decides who reaches load balancers, NodePorts and host ports: enforce applies its rules to them, and ignore leaves them open despite it, as does warn',
    ),
  podNetwork: z
    .enum(['wireguard', 'auto', 'direct', 'vxlan'])
    .default('wireguard')
    .describe(
      'How pod traffic travels between machines: wireguard always encrypts it, auto leaves it unencrypted on a shared private link, and direct and vxlan never encrypt it',
    ),
  routedFrom: addressRanges
    .optional()
    .describe(
      'Addresses or CIDR ranges outside the cluster that may route to pods and cluster IPs through this machine',
    ),
  mtu: integer
    .refine((bytes) => bytes === 0 || (bytes >= 576 && bytes <= 65_000), 'must be 0, or from 576 to 65000')
    .default(0)
    .describe("MTU of pods in bytes; 0 derives it from the machine's link. Paths that carry less are detected"),
  clusterCidr: cidr
    .optional()
    .describe(
      `CIDR range for pod addresses in a new cluster; each node gets a /24 of it. Without it, ${DEFAULT_CLUSTER_CIDR}, or its first /16 if Services or this machine have addresses in that`,
    ),
  serviceCidr: cidr.default('10.96.0.0/12').describe('CIDR range for Service cluster IPs'),
  ipv6Prefix: z
    .string()
    .refine((text) => text === 'auto' || isClusterPrefix(text), 'must be auto or an IPv6 range of /48 to /56')
    .optional()
    .describe(
      'Enable dual-stack for the whole cluster, also an existing one: an IPv6 range of /48 to /56, of which each node gets a /64, or auto for unique local addresses. Setting it on one machine is enough, and it is permanent',
    ),
  clusterDomain: z.string().default('cluster.local').describe('DNS domain of the cluster'),
  mdns: flag.default(false).describe('Discover peers by mDNS all the time, not only while none is reachable'),
  logLevel: z.enum(['debug', 'info', 'warn', 'error']).default('info').describe('Lowest level that is logged'),
  logFormat: z.enum(['text', 'json']).default('text').describe('Format of the log'),
  auditPolicyFile: z.string().optional().describe('Audit policy file (audit.k8s.io/v1); without it nothing is audited'),
  auditLogPath: z
    .string()
    .optional()
    .describe('Audit log file, or - for standard output. Default: audit.log in the data directory'),
  auditLogMegabytes: positive.default(100).describe('Rotate the audit log at this size, in MiB'),
  auditLogBackups: positive.default(10).describe('Number of rotated audit logs to keep'),
  niceness: integer
    .min(-20)
    .max(19)
    .default(-10)
    .describe(
      'CPU scheduling priority of the agent, as in nice(1), so that heartbeats are on time on a busy machine. Needs root, and the docker, containerd or cri runtime',
    ),
  safeMode: flag
    .default(false)
    .describe(
      'Start only the store and the API: no controllers, scheduler or kubelet. Running containers are left alone. For deleting an object that keeps crashing the agent',
    ),
  chaos: flag
    .default(false)
    .describe('Allow cluster administrators to kill, freeze or disconnect this peer with skein chaos'),
  volumeGigabytes: integer
    .min(0, 'must be 0 or more')
    .default(0)
    .describe(
      'Size to which the btrfs image file for volumes may grow when the data directory is not on btrfs, in GiB; 0: as far as the disk has room. Lowering it does not affect an existing file',
    ),
  volumeTrashDays: integer
    .min(0, 'must be 0 or more')
    .default(7)
    .describe(
      "How long the data of deleted volumes and snapshots stays in this node's trash, in days; 0: it is erased at once. Data that skein set aside is kept regardless",
    ),
  volumeScrubDays: integer
    .min(0, 'must be 0 or more')
    .default(7)
    .describe("The time between scrubs of the btrfs that holds this node's volumes, in days; 0: none"),
  volumeDevice: z
    .string()
    .regex(/^\/dev\/[^\s:,]+$/, 'must be a device, such as /dev/sdb')
    .optional()
    .describe(
      'Block device for volumes instead of that file. An empty device is formatted, and an existing file moves to it; one that holds anything but btrfs is not touched',
    ),
  kubeletDir: z
    .string()
    .regex(/^\/[^:,]+$/, 'must be an absolute path')
    .default('/var/lib/kubelet')
    .describe(
      'The kubelet directory in which CSI drivers, device plugins and DRA drivers register; it must match their manifests. Without root, the default is kubelet in the data directory',
    ),
  corsAllowedOrigins: origins
    .default([])
    .describe('Allowed CORS origins, as regular expressions separated by commas, such as ^https://ui[.]example[.]org$'),
  logDirectory: z
    .string()
    .min(1)
    .optional()
    .describe(
      'Directory for container logs, below `pods` and `containers`. Default: /var/log, or `log` in a data directory other than the default',
    ),
  containerLogMegabytes: positive.default(10).describe("Rotate a container's log at this size, in MiB"),
  containerLogFiles: integer
    .min(2, 'must be 2 or more')
    .default(5)
    .describe('Number of log files to keep for one run of a container, including the current one'),
  pastLogMegabytes: integer
    .min(0, 'must be 0 or more')
    .default(1024)
    .describe('Total size of the logs of deleted pods to keep, in MiB'),
  pastLogHours: positive.default(168).describe('How long to keep the logs of deleted pods, in hours'),
  tracingEndpoint: httpUrl
    .optional()
    .describe('OpenTelemetry collector (OTLP over HTTP) to export traces to, such as http://localhost:4318'),
  tracingSamplesPerMillion: integer
    .min(0, 'must be 0 or more')
    .max(1_000_000, 'must be 1000000 or less')
    .default(0)
    .describe("Number of requests per million to trace; an administrator's `traceparent` header overrides it"),
  metricsAgeSeconds: positive
    .default(15)
    .describe('How long metrics.k8s.io caches the resource usage of a node and its pods, in seconds'),
  metricsTimeoutSeconds: positive.default(5).describe("Timeout for scraping a node's metrics, in seconds"),
  metricsMegabytes: positive.default(16).describe("Maximum size of a node's metrics response, in MiB"),
  metricsNodesAtOnce: positive.default(16).describe('Number of nodes to scrape concurrently'),
  ack: z
    .enum(['one', 'majority', 'all'])
    .default('majority')
    .describe('How many of the live peers must have a write on disk before it is acknowledged'),
  fsync: flag.default(true).describe('Call fsync before acknowledging a write'),
  minorityHoldSeconds: integer
    .min(0)
    .max(45)
    .default(10)
    .describe('How long peers without a majority hold requests before they go on alone, in seconds'),
  storeQuotaMegabytes: positive
    .optional()
    .describe(
      'Size of the objects that this peer can hold, in MiB; the lowest among the peers is the store quota. Default: an eighth of its memory, at most 1024',
    ),
  maxPods: positive.max(253, 'must be 253 or less').default(110).describe('Number of pods that this node runs at most'),
  reservedMegabytes: integer
    .min(0, 'must be 0 or more')
    .optional()
    .describe(
      "Memory that pods cannot request, in MiB. Default: the agent's share, or 0 on a Node that has none reserved yet",
    ),
  reservedMillicores: integer
    .min(0, 'must be 0 or more')
    .default(0)
    .describe('CPU that pods cannot request, in thousandths of a core'),
  reservedPids: integer
    .min(0, 'must be 0 or more')
    .optional()
    .describe(
      "Processes and threads that pods together must leave to the rest of the machine. Default: a tenth of the machine's, but at least 1,000 or half of them",
    ),
  podPidsLimit: integer
    .min(-1, 'must be -1 or more')
    .optional()
    .describe(
      'Processes and threads that one pod may have; -1 or 0 for no limit. Default: no limit, or four fifths of what all pods may have on a machine that allows fewer than 10,000',
    ),
  historyEvents: positive.default(10_000).describe('Number of events kept for watches to resume from'),
  changesPerObject: positive.default(50).describe('Number of changes per object kept for `skein history`'),
  changesMegabytes: positive
    .default(32)
    .describe(
      'Total size of the changes kept for `skein history`, on disk, in MiB; those of the least recently changed objects are dropped first',
    ),
  conflictsKept: positive
    .default(2_000)
    .describe('Number of merge conflicts kept for `skein conflicts`; the oldest are dropped first'),
  conflictsMegabytes: positive.default(16).describe('Total size of the merge conflicts kept, in MiB'),
  logMegabytes: positive
    .default(64)
    .describe('Size of the replication log kept on disk for peers that catch up, in MiB'),
  tombstoneRetentionHours: positive
    .default(24)
    .describe('How long tombstones of deleted objects are kept, in hours. They stay longer while a peer is away'),
  certificateHours: positive
    .default(8_760)
    .describe("Validity of this peer's certificates, in hours; they are renewed when a third of it is left"),
  eventTtlMinutes: positive.default(60).describe('How long Events are kept after they last occurred, in minutes'),
  loadBalancer: flag
    .default(true)
    .describe(
      'Assign addresses to Services of type LoadBalancer; false leaves them to another controller, such as MetalLB',
    ),
  ingress: flag
    .default(true)
    .describe(
      'Serve Ingresses of the class skein on this node with HAProxy; its ports are opened once there is an Ingress',
    ),
  ingressHttpPort: port.default(80).describe('HTTP port for Ingresses'),
  ingressHttpsPort: port.default(443).describe('HTTPS port for Ingresses'),
  ingressAccessLog: z
    .string()
    .optional()
    .describe(
      'Where to send the Ingress access log, one JSON object per request: /dev/log, or the address of a syslog server',
    ),
  ingressTrustedProxies: addressRanges
    .optional()
    .describe(
      'Addresses or CIDR ranges of proxies in front of Ingresses and Gateways, whose X-Forwarded-* headers are trusted',
    ),
  ingressProxyProtocol: flag
    .default(false)
    .describe('Expect a PROXY protocol header on connections from ingressTrustedProxies'),
  ingressMaxConnections: positive
    .max(500_000)
    .default(20_000)
    .describe('Client connections that HAProxy serves at a time; further ones wait'),
  ingressLoopbackAuth: flag
    .default(false)
    .describe("Let the auth-url of any Ingress reach this machine's loopback addresses"),
  evictionHard: thresholds
    .default(
      'memory.available<100Mi,nodefs.available<10%&2Gi,nodefs.inodesFree<5%,imagefs.available<10%&2Gi,imagefs.inodesFree<5%,pid.available<2%',
    )
    .describe(
      'Thresholds for node-pressure eviction: the node admits no pods, removes old logs, dead containers and unused images, then evicts the pods that use the resource. With `&`, both values must be crossed',
    ),
  registryPort: port
    .default(7450)
    .describe(
      "TCP port on loopback at which the container runtime pulls from the cluster's registry; opened on first use",
    ),
  registryGigabytes: positive.default(50).describe("Size of one namespace's images in the cluster's registry, in GiB"),
  registryRetentionDays: integer
    .min(0, 'must be 0 or more')
    .default(30)
    .describe(
      "How long the cluster's registry keeps the last build of a Compose service that nothing uses, in days; 0: for ever",
    ),
  imageGcHighPercent: percent
    .default(85)
    .describe(
      'Disk usage at which image garbage collection starts, in percent; only images that skein pulled or imported are removed',
    ),
  imageGcLowPercent: percent.default(80).describe('Disk usage at which image garbage collection stops, in percent'),
  rebootCommand: z
    .string()
    .regex(/\S/, 'must name a program')
    .default(DEFAULT_REBOOT_COMMAND)
    .describe(
      'Program and arguments, separated by spaces, with which `skein reboot` reboots this machine. Only the installed service runs the default',
    ),
  rebootWindow: z
    .string()
    .superRefine((text, context) => {
      const window = parseRebootWindow(text);
      if (typeof window === 'string') context.addIssue({ code: 'custom', message: window });
    })
    .optional()
    .describe(
      'When this machine is drained and rebooted if an update needs it, as [DAYS] HH:MM-HH:MM [ZONE], such as "Sat,Sun 02:00-05:00". Default: never',
    ),
  rebootRequiredFile: z
    .string()
    .regex(/^\//, 'must be an absolute path')
    .default(DEFAULT_REBOOT_FILE)
    .describe('File by which an update asks for a reboot in that window'),
  rebootAllowDowntime: flag
    .default(false)
    .describe('Reboot in that window also if it causes downtime, as `skein reboot --allow-downtime` does'),
  tolerationSeconds: integer
    .min(0)
    .default(5)
    .describe(
      'Default time that a pod tolerates a node that is not ready or unreachable, in seconds; at least 300 for Jobs',
    ),
  silentSeconds: integer
    .min(0)
    .default(120)
    .describe(
      'How long pods are not evicted from a node whose machine is reachable but whose agent or container runtime does not respond, in seconds',
    ),
  minorityEvictionSeconds: integer
    .min(0)
    .default(60)
    .describe(
      'How long peers without a majority wait before they replace the pods of unreachable nodes, in seconds; 0 also ends the waits for a link that is down and for a flapping node',
    ),
  shutdownSeconds: integer
    .min(0)
    .max(1200)
    .default(90)
    .describe(
      'How long a shutdown of the machine may take to stop pods and hand over volumes, in seconds; 0 leaves pods to the init system',
    ),
});

export type AgentConfig = Readonly<z.output<typeof agentConfigSchema>>;
