/**
 * What upstream warns of in pods and pod templates: fields that are accepted and do not do what their author expects.
 * Texts are upstream's, since people search for them.
 */
import { parseQuantity } from '../quantity.js';
import type { DeepReadonly, ObjectMeta } from '../object.js';
import type {
  Container,
  ContainerPort,
  EphemeralContainer,
  PersistentVolumeClaimSpec,
  PodAffinityTerm,
  PodSpec,
} from '../types/core-v1.js';
import { addressListWarnings, addressWarnings } from './networking.js';
import { deprecatedNodeLabel, nodeTermWarnings } from './node-labels.js';
import { overlapWarnings } from './volume-paths.js';

type Spec = DeepReadonly<PodSpec>;
type AnyContainer = DeepReadonly<Container | EphemeralContainer>;

const DEPRECATED_ANNOTATIONS: Readonly<Record<string, string>> = {
  'scheduler.alpha.kubernetes.io/critical-pod': 'non-functional in v1.16+; use the "priorityClassName" field instead',
  'security.alpha.kubernetes.io/sysctls': 'non-functional in v1.11+; use the "sysctls" field instead',
  'security.alpha.kubernetes.io/unsafe-sysctls': 'non-functional in v1.11+; use the "sysctls" field instead',
};

const DEPRECATED_VOLUMES: Readonly<Record<string, string>> = {
  photonPersistentDisk: 'deprecated in v1.11, non-functional in v1.16+',
  gitRepo: 'deprecated in v1.11, and disabled by default in v1.33+',
  scaleIO: 'deprecated in v1.16, non-functional in v1.22+',
  flocker: 'deprecated in v1.22, non-functional in v1.25+',
  storageos: 'deprecated in v1.22, non-functional in v1.25+',
  quobyte: 'deprecated in v1.22, non-functional in v1.25+',
  glusterfs: 'deprecated in v1.25, non-functional in v1.26+',
  cephfs: 'deprecated in v1.28, non-functional in v1.31+',
  rbd: 'deprecated in v1.28, non-functional in v1.31+',
};

const SECCOMP_POD = 'seccomp.security.alpha.kubernetes.io/pod';
const SECCOMP_CONTAINER = 'container.seccomp.security.alpha.kubernetes.io/';
const APPARMOR_CONTAINER = 'container.apparmor.security.beta.kubernetes.io/';

/** A byte, in the units of quantities. */
const WHOLE = 1_000_000_000n;

type Amounts = Readonly<Record<string, string | number>> | undefined;

/** Bytes are whole; `100m` of memory is a slip of `100M`. */
export function fractionWarnings(amounts: Amounts, path: string, names: readonly string[]): string[] {
  return names.flatMap((name) => {
    const amount = amounts?.[name];
    if (amount === undefined || parseQuantity(String(amount)).nano % WHOLE === 0n) return [];
    return [`${path}[${name}]: fractional byte value "${amount}" is invalid, must be an integer`];
  });
}

export const claimSpecWarnings = (
  spec: DeepReadonly<PersistentVolumeClaimSpec> | undefined,
  path: string,
): string[] => [
  ...fractionWarnings(spec?.resources?.requests, `${path}.resources.requests`, ['storage']),
  ...fractionWarnings(spec?.resources?.limits, `${path}.resources.limits`, ['storage']),
];

function repeated(values: readonly string[], warn: (value: string, index: number) => string): string[] {
  const seen = new Set<string>();
  return values.flatMap((value, index) => (seen.size === seen.add(value).size ? [warn(value, index)] : []));
}

/** All kinds of containers with their paths, in upstream's order. */
function containersOf(spec: Spec, at: string): readonly (readonly [AnyContainer, string])[] {
  const kinds = ['initContainers', 'containers', 'ephemeralContainers'] as const;
  return kinds.flatMap((kind) =>
    (spec[kind] ?? []).map((container, i): readonly [AnyContainer, string] => [container, `${at}.${kind}[${i}]`]),
  );
}

/** A later value of a variable may build on the one before, and only then is it meant. */
function variableWarnings({ env = [] }: AnyContainer, path: string): string[] {
  const seen = new Set<string>();
  return env.flatMap(({ name, value = '', valueFrom }, index) => {
    if (seen.size !== seen.add(name).size) return [];
    const reference = `$(${name})`;
    if (!valueFrom && value !== reference && value.includes(reference)) return [];
    return [`${path}.env[${index}]: hides previous definition of "${name}", which may be dropped when using apply`];
  });
}

function containerWarnings(
  container: AnyContainer,
  path: string,
  annotations: Readonly<Record<string, string>>,
  metadataPath: string,
  hasAppArmor: boolean,
): string[] {
  const { resources, securityContext, name } = container;
  const deprecated = (key: string, message: string) =>
    annotations[key] === undefined ? [] : [`${metadataPath}.annotations[${key}]: ${message}`];
  const bytes = (of: 'limits' | 'requests', resource: string) =>
    fractionWarnings(resources?.[of], `${path}.resources.${of}`, [resource]);
  return [
    ...(securityContext?.seccompProfile
      ? []
      : deprecated(SECCOMP_CONTAINER + name, 'non-functional in v1.27+; use the "seccompProfile" field instead')),
    // In a pod the field has been filled in from the annotation.
    ...(hasAppArmor || (securityContext?.appArmorProfile && metadataPath !== 'metadata')
      ? []
      : deprecated(APPARMOR_CONTAINER + name, 'deprecated since v1.30; use the "appArmorProfile" field instead')),
    ...['memory', 'ephemeral-storage'].flatMap((resource) => [
      ...bytes('limits', resource),
      ...bytes('requests', resource),
    ]),
    ...variableWarnings(container, path),
  ];
}

interface PlacedPort {
  readonly path: string;
  readonly port: DeepReadonly<ContainerPort>;
}

function conflictOf(a: DeepReadonly<ContainerPort>, b: DeepReadonly<ContainerPort>): string | undefined {
  const [hostA, hostB] = [a.hostPort ?? 0, b.hostPort ?? 0];
  const [ipA, ipB] = [a.hostIP ?? '', b.hostIP ?? ''];
  if (ipA === ipB && hostA === hostB) return 'duplicate';
  if (hostA === 0 || hostB === 0) return 'overlapping';
  return hostA === hostB && (ipA === '') !== (ipB === '') ? 'dangerously ambiguous' : undefined;
}

/**
 * A port is compared with this many earlier ones of its number: the pairs of all would grow with the square of the
 * pod's size.
 */
const MAX_PORTS_COMPARED = 8;

function portWarnings(containers: readonly (readonly [AnyContainer, string])[]): string[] {
  const warnings: string[] = [];
  const seen = new Map<string, PlacedPort[]>();
  for (const [{ ports = [] }, at] of containers) {
    for (const [index, port] of ports.entries()) {
      const path = `${at}.ports[${index}]`;
      const { name = '', hostPort = 0, containerPort, protocol = 'TCP', hostIP = '' } = port;
      if (hostIP !== '' && hostPort === 0) {
        const shown = `{Name:${name} HostPort:0 ContainerPort:${containerPort} Protocol:${protocol} HostIP:${hostIP}}`;
        warnings.push(`${path}: hostIP set without hostPort: ${shown}`);
      }
      const key = `${containerPort}/${protocol}`;
      const others = seen.get(key) ?? [];
      for (const other of others) {
        const conflict = conflictOf(port, other.port);
        if (conflict) warnings.push(`${path}: ${conflict} port definition with ${other.path}`);
      }
      if (others.length < MAX_PORTS_COMPARED) seen.set(key, [...others, { path, port }]);
    }
  }
  return warnings;
}

const matchesNothing = (path: string) => `${path}: a null labelSelector results in matching no pod`;

function affinityWarnings({ affinity }: Spec, at: string): string[] {
  return (['podAffinity', 'podAntiAffinity'] as const).flatMap((kind) => {
    const path = `${at}.affinity.${kind}`;
    const { requiredDuringSchedulingIgnoredDuringExecution: required = [] } = affinity?.[kind] ?? {};
    const { preferredDuringSchedulingIgnoredDuringExecution: preferred = [] } = affinity?.[kind] ?? {};
    const warn = (term: DeepReadonly<PodAffinityTerm> | undefined, place: string) =>
      term?.labelSelector ? [] : [matchesNothing(`${path}.${place}.labelSelector`)];
    return [
      ...required.flatMap((term, i) => warn(term, `requiredDuringSchedulingIgnoredDuringExecution[${i}]`)),
      ...preferred.flatMap(({ podAffinityTerm }, i) =>
        warn(podAffinityTerm, `preferredDuringSchedulingIgnoredDuringExecution[${i}].podAffinityTerm`),
      ),
    ];
  });
}

function placementWarnings(spec: Spec, at: string): string[] {
  const { requiredDuringSchedulingIgnoredDuringExecution: required } = spec.affinity?.nodeAffinity ?? {};
  const { preferredDuringSchedulingIgnoredDuringExecution: preferred = [] } = spec.affinity?.nodeAffinity ?? {};
  const affinity = `${at}.affinity.nodeAffinity`;
  return [
    ...Object.keys(spec.nodeSelector ?? {}).flatMap((key) => {
      const message = deprecatedNodeLabel(key);
      return message === undefined ? [] : [`${at}.nodeSelector[${key}]: ${message}`];
    }),
    ...(required?.nodeSelectorTerms ?? []).flatMap((term, i) =>
      nodeTermWarnings(term, `${affinity}.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[${i}]`),
    ),
    ...preferred.flatMap(({ preference }, i) =>
      nodeTermWarnings(preference, `${affinity}.preferredDuringSchedulingIgnoredDuringExecution[${i}].preference`),
    ),
    ...(spec.topologySpreadConstraints ?? []).flatMap(({ topologyKey, labelSelector }, i) => {
      const path = `${at}.topologySpreadConstraints[${i}]`;
      const message = deprecatedNodeLabel(topologyKey);
      return [
        ...(message === undefined ? [] : [`${path}.topologyKey: ${topologyKey} is ${message}`]),
        ...(labelSelector ? [] : [matchesNothing(`${path}.labelSelector`)]),
      ];
    }),
  ];
}

function volumeWarnings({ volumes = [] }: Spec, at: string): string[] {
  return volumes.flatMap((volume, i) => {
    const path = `${at}.volumes[${i}]`;
    const deprecated = Object.entries(DEPRECATED_VOLUMES).filter(([source]) => source in volume);
    return [
      ...deprecated.map(([source, message]) => `${path}.${source}: ${message}`),
      ...claimSpecWarnings(volume.ephemeral?.volumeClaimTemplate?.spec, `${path}.ephemeral.volumeClaimTemplate.spec`),
    ];
  });
}

/** @param path Of the template; empty for a pod itself. */
export function podWarnings(
  { metadata, spec }: { readonly metadata?: DeepReadonly<ObjectMeta>; readonly spec?: Spec },
  path = '',
): string[] {
  if (!spec) return [];
  const prefix = path === '' ? '' : `${path}.`;
  const [at, metadataPath] = [`${prefix}spec`, `${prefix}metadata`];
  const annotations = metadata?.annotations ?? {};
  const containers = containersOf(spec, at);
  const { securityContext, hostAliases = [], imagePullSecrets = [], terminationGracePeriodSeconds = 0 } = spec;
  const secrets = imagePullSecrets.map(({ name = '' }) => name);
  return [
    ...placementWarnings(spec, at),
    ...Object.entries(DEPRECATED_ANNOTATIONS)
      .filter(([key]) => annotations[key] !== undefined)
      .map(([key, message]) => `${metadataPath}.annotations[${key}]: ${message}`),
    ...volumeWarnings(spec, at),
    ...overlapWarnings(spec.volumes ?? []),
    ...repeated(
      hostAliases.map(({ ip }) => ip),
      (ip, i) => `${at}.hostAliases[${i}].ip: duplicate ip "${ip}"`,
    ),
    ...repeated(secrets, (name, i) => `${at}.imagePullSecrets[${i}].name: duplicate name "${name}"`),
    ...secrets.flatMap((name, i) => (name === '' ? [`${at}.imagePullSecrets[${i}].name: invalid empty name ""`] : [])),
    ...fractionWarnings(spec.overhead, `${at}.overhead`, ['memory', 'ephemeral-storage']),
    ...(!securityContext?.seccompProfile && annotations[SECCOMP_POD] !== undefined
      ? [
          `${metadataPath}.annotations[${SECCOMP_POD}]: non-functional in v1.27+; use the "seccompProfile" field instead`,
        ]
      : []),
    ...containers.flatMap(([container, at]) =>
      containerWarnings(container, at, annotations, metadataPath, securityContext?.appArmorProfile !== undefined),
    ),
    ...portWarnings(containers),
    ...(terminationGracePeriodSeconds < 0
      ? [`${at}.terminationGracePeriodSeconds: must be >= 0; negative values are invalid and will be treated as 1`]
      : []),
    ...affinityWarnings(spec, at),
    ...addressListWarnings(spec.dnsConfig?.nameservers, `${at}.dnsConfig.nameservers`),
    ...hostAliases.flatMap(({ ip }, i) => addressWarnings(ip, `${at}.hostAliases[${i}].ip`)),
  ];
}
