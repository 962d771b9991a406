/**
 * Valid objects with long lists. Each dimension lengthens one list or map with distinct entries, and an object with several of them
 * shows work that grows with the product of two lengths.
 */
import type { KubeObject } from '../../../src/api/object.js';
import { INGRESSES, NETWORKPOLICIES, PODS, SERVICES, type ResourceRef } from '../../../src/api/resource.js';
import { times } from './growth.js';

type Fields = Record<string, unknown>;
type Dimension = (size: number) => Fields;

const mapOf = (size: number, key: (i: number) => string, value = 'v') =>
  Object.fromEntries(times(size, (i) => [key(i), value]));
export const addressOf = (i: number, first = 11): string => `${first}.${i >> 16}.${(i >> 8) & 255}.${i & 255}`;

const device = (name: string) => ({ requests: { [`a.b/${name}`]: '1' }, limits: { [`a.b/${name}`]: '1' } });
const containers = (prefix: string, size: number, more: (i: number) => Fields) =>
  times(size, (i) => ({ name: `${prefix}${i}`, image: 'a', ...more(i) }));
const inContainer = (name: string, fields: Fields) => ({ containers: [{ name, image: 'a', ...fields }] });
const volumes = (prefix: string, size: number, source: (i: number) => Fields) =>
  times(size, (i) => ({ name: `${prefix}${i}`, ...source(i) }));
const REQUIRED = 'requiredDuringSchedulingIgnoredDuringExecution';
const term = (i: number) => ({ topologyKey: 'zone', labelSelector: { matchLabels: { app: `a${i}` } } });
const expressions = (size: number) => times(size, (i) => ({ key: `e${i}`, operator: 'DoesNotExist' }));

const POD_SPEC: Record<string, Dimension> = {
  containers: (n) => ({ containers: containers('c', n, (i) => ({ resources: device(`c${i}`) })) }),
  sidecars: (n) => ({
    initContainers: containers('s', n, (i) => ({ restartPolicy: 'Always', resources: device(`s${i}`) })),
  }),
  initContainers: (n) => ({ initContainers: containers('i', n, (i) => ({ resources: device(`i${i}`) })) }),
  mounts: (n) => ({
    volumes: volumes('m', n, () => ({ emptyDir: {} })),
    ...inContainer('mounts', { volumeMounts: times(n, (i) => ({ name: `m${i}`, mountPath: `/m${i}` })) }),
  }),
  devices: (n) => ({
    volumes: volumes('d', 2 * n, (i) => ({ persistentVolumeClaim: { claimName: `d${i}` } })),
    ...inContainer('devices', {
      volumeDevices: times(n, (i) => ({ name: `d${i}`, devicePath: `/d${i}` })),
      volumeMounts: times(n, (i) => ({ name: `d${n + i}`, mountPath: `/m${i}` })),
    }),
  }),
  projections: (n) => ({
    volumes: [
      {
        name: 'p',
        projected: { sources: times(n, (i) => ({ configMap: { name: 'c', items: [{ key: 'k', path: `p${i}` }] } })) },
      },
    ],
  }),
  ports: (n) =>
    inContainer('ports', { ports: times(n, (i) => ({ name: `p${i}`, containerPort: i + 1, hostPort: i + 1 })) }),
  samePort: (n) => inContainer('same', { ports: times(n, () => ({ containerPort: 80 })) }),
  samePath: (n) => ({
    volumes: [{ name: 'same', configMap: { name: 'c', items: times(n, () => ({ key: 'k', path: 'p' })) } }],
  }),
  env: (n) => inContainer('env', { env: times(n, (i) => ({ name: `E${i}`, value: 'v' })) }),
  claims: (n) => ({
    resourceClaims: times(n, (i) => ({ name: `r${i}`, resourceClaimName: `r${i}` })),
    ...inContainer('claims', { resources: { claims: times(n, (i) => ({ name: `r${i}` })) } }),
  }),
  tolerations: (n) => ({ tolerations: times(n, (i) => ({ key: `t${i}`, operator: 'Exists' })) }),
  terms: (n) => ({ affinity: { podAffinity: { [REQUIRED]: times(n, term) } } }),
  labelKeys: (n) => ({
    affinity: {
      podAntiAffinity: {
        [REQUIRED]: [
          {
            topologyKey: 'zone',
            labelSelector: { matchExpressions: expressions(n) },
            matchLabelKeys: times(n, (i) => `l${i}`),
            mismatchLabelKeys: times(n, (i) => `k${i}`),
          },
        ],
      },
    },
  }),
  nodeTerms: (n) => ({
    affinity: {
      nodeAffinity: { [REQUIRED]: { nodeSelectorTerms: times(n, () => ({ matchExpressions: expressions(1) })) } },
    },
  }),
  spread: (n) => ({
    topologySpreadConstraints: times(n, (i) => ({
      ...term(i),
      topologyKey: `z${i}`,
      maxSkew: 1,
      whenUnsatisfiable: 'DoNotSchedule',
    })),
  }),
  nodeSelector: (n) => ({ nodeSelector: mapOf(n, (i) => `n${i}`) }),
  gates: (n) => ({
    schedulingGates: times(n, (i) => ({ name: `g${i}` })),
    readinessGates: times(n, (i) => ({ conditionType: `g${i}` })),
  }),
  pullSecrets: (n) => ({ imagePullSecrets: times(n, (i) => ({ name: `s${i}` })) }),
  hostAliases: (n) => ({ hostAliases: times(n, (i) => ({ ip: addressOf(i), hostnames: [`h${i}`] })) }),
  sysctls: (n) => ({ securityContext: { sysctls: times(n, (i) => ({ name: `net.s${i}`, value: '1' })) } }),
};

const METADATA: Record<string, Dimension> = {
  labels: (n) => ({ metadata: { labels: mapOf(n, (i) => `l${i}`) } }),
  annotations: (n) => ({ metadata: { annotations: mapOf(n, (i) => `a${i}`) } }),
  finalizers: (n) => ({ metadata: { finalizers: times(n, (i) => `a.b/f${i}`) } }),
  owners: (n) => ({
    metadata: {
      ownerReferences: times(n, (i) => ({ apiVersion: 'v1', kind: 'ConfigMap', name: `o${i}`, uid: `o${i}` })),
    },
  }),
};

const backend = { service: { name: 'web', port: { number: 80 } } };

export interface LargeKind {
  readonly resource: ResourceRef;
  readonly spec: Fields;
  readonly dimensions: Readonly<Record<string, Dimension>>;
}

const kind = (resource: ResourceRef, spec: Fields, ofSpec: Record<string, Dimension>): LargeKind => ({
  resource,
  spec,
  dimensions: {
    ...METADATA,
    ...Object.fromEntries(
      Object.entries(ofSpec).map(([name, make]) => [name, (size: number) => ({ spec: make(size) })]),
    ),
  },
});

export const LARGE_KINDS: readonly LargeKind[] = [
  kind(PODS, inContainer('main', {}), POD_SPEC),
  kind(
    SERVICES,
    { ports: [{ name: 'web', port: 60_000 }] },
    {
      ports: (n) => ({ ports: times(n, (i) => ({ name: `p${i}`, port: i + 1 })) }),
      externalIPs: (n) => ({ externalIPs: times(n, (i) => addressOf(i)) }),
      selector: (n) => ({ selector: mapOf(n, (i) => `s${i}`) }),
    },
  ),
  kind(
    NETWORKPOLICIES,
    { podSelector: {} },
    {
      selector: (n) => ({ podSelector: { matchExpressions: expressions(n) } }),
      rule: (n) => ({
        ingress: [
          {
            from: times(n, (i) => ({ podSelector: term(i).labelSelector })),
            ports: times(n, (i) => ({ port: `p${i}` })),
          },
        ],
      }),
      holes: (n) => ({
        egress: [{ to: [{ ipBlock: { cidr: '11.0.0.0/8', except: times(n, (i) => `${addressOf(2 * i)}/32`) } }] }],
      }),
    },
  ),
  kind(
    INGRESSES,
    { defaultBackend: backend },
    {
      hosts: (n) => ({ rules: times(n, (i) => ({ host: `h${i}.example` })) }),
      paths: (n) => ({
        rules: [{ http: { paths: times(n, (i) => ({ path: `/${i}`, pathType: 'Prefix', backend })) } }],
      }),
      tls: (n) => ({ tls: times(n, (i) => ({ hosts: [`h${i}.example`], secretName: `s${i}` })) }),
    },
  ),
];

/** Lists are joined, and maps merged. */
function merged(a: unknown, b: unknown): unknown {
  if (Array.isArray(a) && Array.isArray(b)) return [...a, ...b];
  if (typeof a !== 'object' || typeof b !== 'object') return b;
  const out = { ...a } as Fields;
  for (const [key, value] of Object.entries(b ?? {})) out[key] = merged(out[key], value);
  return out;
}

export function largeObject(
  { resource, spec, dimensions }: LargeKind,
  chosen: readonly string[],
  size: number,
): KubeObject {
  const apiVersion = resource.group ? `${resource.group}/${resource.version}` : resource.version;
  const plain = { apiVersion, kind: resource.kind, metadata: { namespace: 'default', name: 'large' }, spec };
  return chosen.reduce<unknown>((object, name) => merged(object, dimensions[name]?.(size)), plain) as KubeObject;
}
