/**
 * A cluster on one machine, described in kind's own format (`kind.x-k8s.io/v1alpha4`): what people have for kind works
 * as it is. What only makes sense for kind's images and kubeadm is left out with a warning; what cannot be had is
 * refused.
 */
import { isIPv4 } from 'node:net';
import { parseAllDocuments } from 'yaml';
import { parseYaml } from '../../base/yaml.js';
import * as z from 'zod';
import { parseCidr } from '../../base/ipv4.js';

export interface Mount {
  readonly hostPath: string;
  readonly containerPath: string;
  readonly readOnly: boolean;
  readonly selinuxRelabel: boolean;
  readonly propagation: 'None' | 'HostToContainer' | 'Bidirectional';
}

export interface PortMapping {
  readonly containerPort: number;
  /** 0 or less: any that is free. */
  readonly hostPort: number;
  readonly listenAddress: string;
  readonly protocol: 'tcp' | 'udp';
}

export interface ClusterNode {
  readonly name: string;
  readonly role: 'control-plane' | 'worker';
  readonly labels: Readonly<Record<string, string>>;
  readonly mounts: readonly Mount[];
  readonly ports: readonly PortMapping[];
}

export interface ClusterDescription {
  readonly name: string;
  /** The first is the one whose API port is published. */
  readonly nodes: readonly ClusterNode[];
  readonly apiAddress: string;
  /** 0 or less: any that is free. */
  readonly apiPort: number;
  readonly podSubnet: string | undefined;
  readonly serviceSubnet: string | undefined;
  /** What of the file is ignored. */
  readonly warnings: readonly string[];
}

export class ClusterConfigError extends Error {
  readonly code = 'ERR_CLUSTER_CONFIG';
}

export const DEFAULT_NAME = 'skein';
const MAX_NODES = 50;

const absolute = z.string().startsWith('/', 'must be an absolute path');
const port = (least: number) => z.number().int().min(least).max(65_535, 'must be a port up to 65535');
const ipv4 = z.string().refine((text) => isIPv4(text), 'must be an IPv4 address');
const cidr = z.string().refine((text) => parseCidr(text) !== undefined, 'must be an IPv4 range such as 10.244.0.0/16');
const patches = z.array(z.string());

const mount = z.strictObject({
  hostPath: z.string().min(1),
  containerPath: absolute,
  readOnly: z.boolean().default(false),
  selinuxRelabel: z.boolean().default(false),
  propagation: z.enum(['None', 'HostToContainer', 'Bidirectional', '']).default('None'),
});

const portMapping = z.strictObject({
  containerPort: port(1),
  hostPort: port(-1).default(0),
  listenAddress: ipv4.or(z.literal('')).default('0.0.0.0'),
  protocol: z
    .string()
    .default('TCP')
    .transform((text) => text.toLowerCase())
    .pipe(z.enum(['tcp', 'udp'], 'must be TCP or UDP')),
});

const node = z.strictObject({
  role: z.enum(['control-plane', 'worker'], 'must be control-plane or worker').default('control-plane'),
  image: z.string().optional(),
  gpus: z.string().optional(),
  labels: z.record(z.string(), z.string()).default({}),
  extraMounts: z.array(mount).default([]),
  extraPortMappings: z.array(portMapping).default([]),
  kubeadmConfigPatches: patches.default([]),
  kubeadmConfigPatchesJSON6902: z.array(z.unknown()).optional(),
});

const schema = z.strictObject({
  kind: z.literal('Cluster', 'must be Cluster'),
  apiVersion: z.literal('kind.x-k8s.io/v1alpha4', 'must be kind.x-k8s.io/v1alpha4'),
  name: z.string().nullish(),
  nodes: z.array(node).max(MAX_NODES, `more than ${MAX_NODES} nodes are too many for one machine`).optional(),
  networking: z
    .strictObject({
      ipFamily: z.literal('ipv4', 'must be ipv4').optional(),
      apiServerAddress: ipv4.optional(),
      apiServerPort: port(-1).optional(),
      podSubnet: cidr.optional(),
      serviceSubnet: cidr.optional(),
      disableDefaultCNI: z.literal(false, 'must be false: pods always get their network from skein').optional(),
      kubeProxyMode: z
        .enum(['iptables', 'ipvs', 'nftables'], 'must be iptables: skein serves Services itself')
        .optional(),
      dnsSearch: z.array(z.string()).optional(),
    })
    .default({}),
  featureGates: z.record(z.string(), z.boolean()).optional(),
  runtimeConfig: z.record(z.string(), z.string()).optional(),
  kubeadmConfigPatches: patches.default([]),
  kubeadmConfigPatchesJSON6902: z.array(z.unknown()).optional(),
  containerdConfigPatches: z.array(z.string()).optional(),
  containerdConfigPatchesJSON6902: z.array(z.unknown()).optional(),
});
type Parsed = z.output<typeof schema>;

/**
 * Returns the cluster that a file describes, or the default of one node. `name` overrides the file's name. Throws
 * {@link ClusterConfigError}.
 */
export function describeCluster(
  text: string | undefined,
  name: string | undefined,
  nodes?: number,
): ClusterDescription {
  const parsed = text === undefined ? undefined : parse(text);
  const chosen = name ?? (parsed?.name || DEFAULT_NAME);
  // Names of containers and of nodes are made of it.
  if (!/^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/.test(chosen) || chosen.length > 40) {
    throw new ClusterConfigError(
      `"${chosen}" is not a valid cluster name: use at most 40 lowercase letters, digits and '-'`,
    );
  }
  const wanted = parsed?.nodes?.length ? parsed.nodes : Array.from({ length: nodes ?? 1 }, () => node.parse({}));
  const common = labelsOfPatches(parsed?.kubeadmConfigPatches ?? []);
  const counts = { 'control-plane': 0, worker: 0 };
  const described = wanted.map((one): ClusterNode => {
    const count = ++counts[one.role];
    return {
      // Nodes are named as in kind.
      name: `${chosen}-${one.role}${count === 1 ? '' : count}`,
      role: one.role,
      labels: { ...common, ...labelsOfPatches(one.kubeadmConfigPatches), ...one.labels },
      mounts: one.extraMounts.map((each) => ({ ...each, propagation: each.propagation || 'None' })),
      ports: one.extraPortMappings.map((each) => ({ ...each, listenAddress: each.listenAddress || '0.0.0.0' })),
    };
  });
  const networking = parsed?.networking ?? {};
  return {
    name: chosen,
    nodes: described.toSorted((a, b) => Number(a.role === 'worker') - Number(b.role === 'worker')),
    apiAddress: networking.apiServerAddress ?? '127.0.0.1',
    apiPort: networking.apiServerPort ?? 0,
    podSubnet: networking.podSubnet,
    serviceSubnet: networking.serviceSubnet,
    warnings: parsed ? ignored(parsed) : [],
  };
}

function parse(text: string): Parsed {
  let content: unknown;
  try {
    content = parseYaml(text);
  } catch (cause) {
    throw new ClusterConfigError(`invalid YAML: ${(cause as Error).message.split('\n')[0]}`, { cause });
  }
  if (content === null || typeof content !== 'object') throw new ClusterConfigError('the file has no kind Cluster');
  const { success, data, error } = schema.safeParse(content);
  if (success) return data;
  const problems = error.issues.map(({ path, message }) =>
    path.length === 0 ? message : `${path.join('.')}: ${message}`,
  );
  throw new ClusterConfigError(problems.join('; '));
}

/** Node labels that people hand to kind by kubeadm's configuration, since kind itself had no other way for long. */
function labelsOfPatches(texts: readonly string[]): Record<string, string> {
  const labels: Record<string, string> = {};
  for (const document of texts.flatMap((text) => parseAllDocuments(text))) {
    const { nodeRegistration } = (document.toJS() ?? {}) as {
      nodeRegistration?: {
        kubeletExtraArgs?: Readonly<Record<string, unknown>> | readonly { name: string; value: string }[];
      };
    };
    const args = nodeRegistration?.kubeletExtraArgs ?? {};
    const given = Array.isArray(args)
      ? (args as readonly { name: string; value: string }[]).find(({ name }) => name === 'node-labels')?.value
      : (args as Readonly<Record<string, unknown>>)['node-labels'];
    if (typeof given !== 'string') continue;
    for (const label of given.split(',')) {
      const [key = '', value = ''] = label.split('=');
      if (key.trim() !== '') labels[key.trim()] = value.trim();
    }
  }
  return labels;
}

function ignored(config: Parsed): string[] {
  const { nodes = [], networking } = config;
  const found: string[] = [];
  const say = (is: boolean, what: string) => {
    if (is) found.push(`${what} is ignored`);
  };
  say(
    nodes.some(({ image }) => image !== undefined),
    'nodes[].image',
  );
  say(
    nodes.some(({ gpus }) => gpus !== undefined),
    'gpus',
  );
  say(networking.kubeProxyMode !== undefined && networking.kubeProxyMode !== 'iptables', 'networking.kubeProxyMode');
  say(networking.dnsSearch !== undefined, 'networking.dnsSearch');
  say(config.featureGates !== undefined, 'featureGates');
  say(config.runtimeConfig !== undefined, 'runtimeConfig');
  const texts = [...config.kubeadmConfigPatches, ...nodes.flatMap((one) => one.kubeadmConfigPatches)];
  say(
    texts.some((text) => Object.keys(labelsOfPatches([text])).length === 0),
    'everything in kubeadmConfigPatches but node-labels',
  );
  say(
    config.kubeadmConfigPatchesJSON6902 !== undefined ||
      nodes.some((one) => one.kubeadmConfigPatchesJSON6902 !== undefined),
    'kubeadmConfigPatchesJSON6902',
  );
  say(
    config.containerdConfigPatches !== undefined || config.containerdConfigPatchesJSON6902 !== undefined,
    'containerdConfigPatches',
  );
  return found;
}
