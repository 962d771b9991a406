/**
 * The agent's configuration: one schema holds type, default, unit and doc of every setting. File < environment < flag;
 * checked before anything is touched; frozen.
 */
import { hostname } from 'node:os';
import { isIP, isIPv4 } from 'node:net';
import { parse as parseYaml } from 'yaml';
import * as z from 'zod';
import { parseCidr } from '../base/ipv4.js';
import { isClusterPrefix } from '../api/cluster-ipv6.js';
import { parseThresholds } from '../node/kubelet/eviction/thresholds.js';
import { readTextFile } from '../base/text.js';
import { originPatternProblem } from '../control/apiserver/http/cross-origin.js';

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
/** As upstream, each has to say where the host's name begins and ends: `example.org` would allow `example.org.evil.net`. */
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
const nodeName = z
  .string()
  .regex(/^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$/, 'must be a lower case DNS name')
  .max(253);

const httpUrl = z
  .string()
  .refine((text) => URL.canParse(text) && /^https?:$/.test(new URL(text).protocol), 'must be an http or https URL');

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
  dataDir: z.string().min(1).default('/var/lib/skein').describe('Where everything is kept'),
  address: ipv4
    .optional()
    .describe(
      'Address at which other machines reach this one, which may be mapped to it (NAT); without it the one of the default route, followed when it changes',
    ),
  listenAddress: ipv4
    .optional()
    .describe('Address on which this machine listens; all unless told, or `address` where that is on this machine'),
  tlsNames: names
    .optional()
    .describe(
      "More names and addresses by which clients call this machine: they go into its certificate, besides the machine's own",
    ),
  apiPort: port.default(6443).describe('TCP port of the Kubernetes API (HTTPS)'),
  p2pPort: port.default(7443).describe('TCP port for the other peers (libp2p)'),
  kubeletPort: port.default(10_250).describe('TCP port of the node server (HTTPS; logs, exec, images)'),
  readOnlyPort: port.default(10_255).describe('TCP port of the read-only node server; 0 switches it off'),
  readOnlyDetails: flag
    .default(false)
    .describe('Show environment, arguments and annotations of pods on the read-only port to other machines too'),
  join: z
    .string()
    .optional()
    .describe('Token of a cluster to join, or @FILE that holds it; without it the first start founds one'),
  witness: flag
    .default(false)
    .describe(
      'Only vote, so that two machines keep a majority when one is gone: no pods, no API, no readable Secrets; needs --join at its first start',
    ),
  dockerHost: z.string().default('unix:///var/run/docker.sock').describe('Address of the Docker Engine'),
  containerdAddress: z
    .string()
    .default('/run/containerd/containerd.sock')
    .describe('Socket of containerd, for the runtime of that name'),
  ociRuntime: z
    .string()
    .default('auto')
    .describe(
      'Program by which containerd makes containers, for the runtime of that name; auto: crun where it is installed and works, since it takes half the time, else runc',
    ),
  runtime: z
    .enum(['docker', 'containerd', 'process', 'fake'])
    .default('docker')
    .describe('What runs containers; containerd without Docker Engine starts them faster'),
  allowedUnsafeSysctls: z
    .string()
    .default('')
    .describe(
      'Sysctls that pods on this node may set beside the safe ones, with commas between them; kernel.msg* stands for all that begin so',
    ),
  proxyMode: z.enum(['iptables', 'userspace', 'none']).default('iptables').describe('How Services are served'),
  clusterCidr: cidr.default('10.244.0.0/16').describe('Addresses of pods; each node takes a /24 of it'),
  serviceCidr: cidr.default('10.96.0.0/12').describe('Addresses of Services'),
  ipv6Prefix: z
    .string()
    .refine((text) => text === 'auto' || isClusterPrefix(text), 'must be auto or an IPv6 range of /48 to /56')
    .optional()
    .describe(
      'Gives pods and Services of the whole cluster IPv6 addresses too, also when it began without: a range of /48 to /56 of which each node takes a /64, or auto for private addresses. One machine with it is enough; it stays',
    ),
  clusterDomain: z.string().default('cluster.local').describe('DNS domain of the cluster'),
  mdns: flag.default(false).describe('Look for peers on the local link all the time, not only while none is in reach'),
  logLevel: z.enum(['debug', 'info', 'warn', 'error']).default('info').describe('What is logged'),
  logFormat: z.enum(['text', 'json']).default('text').describe('How it is logged'),
  auditPolicyFile: z
    .string()
    .optional()
    .describe('Audit policy (audit.k8s.io/v1) that says which requests are recorded; without it none are'),
  auditLogPath: z
    .string()
    .optional()
    .describe('File of the audit log, - for standard output; audit.log in the data directory unless told'),
  auditLogMegabytes: positive.default(100).describe('Size at which the audit log is put aside, in MiB'),
  auditLogBackups: positive.default(10).describe('Audit logs put aside that are kept'),
  niceness: integer
    .min(-20)
    .max(19)
    .default(-10)
    .describe(
      'Scheduling priority of the agent, as nice(1) has it: heartbeats must be on time on a busy machine; needs root, runtime docker only',
    ),
  safeMode: flag
    .default(false)
    .describe(
      'Start only the store and the API: no controllers, scheduler or kubelet. Running containers are left alone. For deleting an object that keeps crashing the agent',
    ),
  chaos: flag
    .default(false)
    .describe('Let cluster administrators kill, pause or cut off this peer by skein chaos, to see the cluster go on'),
  volumeGigabytes: integer
    .min(0, 'must be 0 or more')
    .default(0)
    .describe(
      'Size of the file that holds volumes where the data directory is not on btrfs, in GiB; 0: half of what is free when the first volume is made',
    ),
  volumeDevice: z
    .string()
    .regex(/^\/dev\/[^\s:,]+$/, 'must be a device, such as /dev/sdb')
    .optional()
    .describe(
      'Disk or partition that holds volumes in place of that file; an empty one gets a file system, one with other content than btrfs is left alone',
    ),
  kubeletDir: z
    .string()
    .regex(/^\/[^:,]+$/, 'must be an absolute path')
    .default('/var/lib/kubelet')
    .describe('Where CSI drivers register, and show their volumes; their manifests name it'),
  corsAllowedOrigins: origins
    .default([])
    .describe(
      'Regular expressions for the sites whose pages may use the API in a browser, separated by commas, such as ^https://ui[.]example[.]org$',
    ),
  logDirectory: z
    .string()
    .min(1)
    .optional()
    .describe(
      'Where collectors find the logs of containers, below `pods` and `containers`; /var/log, or `log` in a data directory that is not the default one',
    ),
  containerLogMegabytes: positive.default(10).describe('Size at which the log of a container is put aside, in MiB'),
  containerLogFiles: integer
    .min(2, 'must be 2 or more')
    .default(5)
    .describe('Log files kept of one run of a container, the newest included'),
  pastLogMegabytes: integer
    .min(0, 'must be 0 or more')
    .default(1024)
    .describe('Logs kept of pods that are gone, all together, in MiB'),
  pastLogHours: positive.default(168).describe('… and for how long, in hours'),
  tracingEndpoint: httpUrl
    .optional()
    .describe(
      'OpenTelemetry collector (OTLP over HTTP) that is sent what the time of requests goes into, such as http://localhost:4318',
    ),
  tracingSamplesPerMillion: integer
    .min(0, 'must be 0 or more')
    .max(1_000_000, 'must be 1000000 or less')
    .default(0)
    .describe(
      'Of a million requests, how many are traced without being asked to; those of administrators are where their `traceparent` says so',
    ),
  metricsAgeSeconds: positive
    .default(15)
    .describe('How long the use of nodes and pods that metrics.k8s.io shows is shown again, in seconds'),
  metricsTimeoutSeconds: positive.default(5).describe('How long a node may take to tell what it uses, in seconds'),
  metricsMegabytes: positive.default(16).describe('What one node may tell at most, in MiB'),
  metricsNodesAtOnce: positive.default(16).describe('Nodes that are asked for what they use at the same time'),
  ack: z
    .enum(['one', 'majority', 'all'])
    .default('majority')
    .describe('On how many live peers a write must be on disk'),
  fsync: flag.default(true).describe('Force acknowledged writes through to the medium'),
  historyEvents: positive.default(10_000).describe('Events kept for watches to resume from'),
  changesPerObject: positive.default(50).describe('Changes of an object kept to be shown by `skein history`'),
  changesMegabytes: positive
    .default(32)
    .describe(
      'Size of all changes kept, in memory and on disk, in MiB; of the objects not changed for longest they go first',
    ),
  conflictsKept: positive
    .default(2_000)
    .describe('Values overridden by merges that are kept to be shown by `skein conflicts`; the oldest go first'),
  conflictsMegabytes: positive.default(16).describe('… and their size, in MiB'),
  logMegabytes: positive.default(64).describe('Log kept in memory and on disk for peers that catch up, in MiB'),
  tombstoneRetentionHours: positive.default(24).describe('How long deletions are remembered'),
  certificateHours: positive
    .default(8_760)
    .describe("How long this peer's certificates live, in hours; they are renewed when a third of it is left"),
  eventTtlMinutes: positive.default(60).describe('How long Events are kept after they last happened, in minutes'),
  loadBalancer: flag
    .default(true)
    .describe('Give Services of type LoadBalancer addresses; false leaves them to another controller, such as MetalLB'),
  ingress: flag
    .default(true)
    .describe('Serve Ingresses of the class skein on this node, by HAProxy; its ports are taken when there is one'),
  ingressHttpPort: port.default(80).describe('TCP port of Ingresses'),
  ingressHttpsPort: port.default(443).describe('TCP port of Ingresses, by TLS'),
  ingressAccessLog: z
    .string()
    .optional()
    .describe(
      'Where requests through Ingresses are logged, a JSON object each: /dev/log, or the address of a syslog server',
    ),
  evictionHard: thresholds
    .default(
      'memory.available<100Mi,nodefs.available<10%&2Gi,nodefs.inodesFree<5%,imagefs.available<10%&2Gi,pid.available<2%',
    )
    .describe(
      'When the node is under pressure: it takes no new pods, removes unused images, then ends pods. `&`: both must be passed',
    ),
  imageGcHighPercent: percent
    .default(85)
    .describe('How full the disk of images may be before unused ones that skein brought are removed, in per cent'),
  imageGcLowPercent: percent.default(80).describe('… and how full it is then to be, in per cent'),
  tolerationSeconds: integer
    .min(0)
    .default(5)
    .describe(
      'How long pods stay bound to a node that is not ready or unreachable, in seconds, unless they say otherwise',
    ),
  silentSeconds: integer
    .min(0)
    .default(120)
    .describe(
      'How long no pod is evicted from a node whose machine still answers though its agent or engine does not, in seconds',
    ),
});

export type AgentConfig = Readonly<z.output<typeof agentConfigSchema>>;

/** A setting that cannot be used; one line that names it. */
/** Whether pods are containers with addresses of their own. */
export const runsPods = ({ runtime }: Pick<AgentConfig, 'runtime'>): boolean =>
  runtime === 'docker' || runtime === 'containerd';

export class ConfigError extends Error {
  readonly code = 'ERR_CONFIG';
}

/** `dataDir` -> `SKEIN_DATA_DIR`. */
export const environmentName = (key: string): string =>
  `SKEIN_${key.replaceAll(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase()}`;

/** `dataDir` -> `--data-dir`. */
const flagName = (key: string): string => `--${key.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;

/** Puts the sources together and checks them. Throws {@link ConfigError}. */
export function loadConfig(
  flags: Readonly<Record<string, unknown>>,
  environment: Readonly<Record<string, string | undefined>>,
  file: string | undefined,
): AgentConfig {
  const fromEnvironment = Object.fromEntries(
    Object.keys(agentConfigSchema.shape)
      .map((key) => [key, environment[environmentName(key)]] as const)
      .filter(([, value]) => value !== undefined && value !== ''),
  );
  const given = Object.fromEntries(Object.entries(flags).filter(([, value]) => value !== undefined));
  // Docker's own variable, where nothing of ours says otherwise.
  const docker = environment['DOCKER_HOST'] ? { dockerHost: environment['DOCKER_HOST'] } : {};
  const merged: Record<string, unknown> = { ...docker, ...readConfigFile(file), ...fromEnvironment, ...given };
  const parsed = agentConfigSchema.safeParse({ ...merged, ...tokenFromFile(merged['join']) });
  if (!parsed.success) {
    const sourceOf = (key: string) =>
      key in given ? flagName(key) : key in fromEnvironment ? environmentName(key) : (file ?? 'DOCKER_HOST');
    const problems = parsed.error.issues.map(({ path, message }) => {
      const key = String(path[0] ?? '');
      if (path.length === 0 || !(key in merged)) return `${file ?? 'the configuration'}: ${message}`;
      const value = key === 'join' ? '' : `, not ${JSON.stringify(merged[key])}`;
      return `${key}: ${message}${value} (${sourceOf(key)})`;
    });
    throw new ConfigError(`invalid configuration: ${problems.join('; ')}`);
  }
  return Object.freeze(parsed.data);
}

/** A token in a file is not seen in `ps`. */
function tokenFromFile(join: unknown): { readonly join?: string } {
  if (typeof join !== 'string' || !join.startsWith('@')) return {};
  const path = join.slice(1);
  try {
    return { join: readTextFile(path).trim() };
  } catch (cause) {
    throw new ConfigError(`cannot read the token in ${path}: ${(cause as Error).message}`, { cause });
  }
}

function readConfigFile(file: string | undefined): Record<string, unknown> {
  if (file === undefined) return {};
  let content: unknown;
  try {
    content = parseYaml(readTextFile(file));
  } catch (error) {
    throw new ConfigError(`cannot read the configuration ${file}: ${(error as Error).message.split('\n')[0]}`, {
      cause: error,
    });
  }
  if (content === null || content === undefined) return {};
  if (typeof content !== 'object' || Array.isArray(content))
    throw new ConfigError(`${file} must hold a mapping of settings`);
  return content as Record<string, unknown>;
}
